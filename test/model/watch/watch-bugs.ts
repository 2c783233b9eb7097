/** Planted bugs that each omit one rule of the protocol. `README.md` lists how many runs it takes to find them. */

export const watchBugs = {
  'log-name-kept': 'a restarted log keeps its name, so the same positions refer to different changes',
  'reach-unchecked': 'a replica does not check that its log still reaches back to the position of the reader',
  'gap-not-told': 'a watch restarts without notifying the client',
  'told-before-stored': 'a change is reported before it is on disk',
  'repairs-not-logged': 'changes from anti-entropy are not logged',
  'begins-unsettled':
    'a client reads or receives existing keys before the followed replica has synced with its peers',
  'old-comparisons-count':
    'a sync from before the watch counts, although the replica has missed writes since',
  'other-range-counts': 'the sync of another range counts for the watched range',
  'unknown-roots-match': 'a partition is skipped if neither replica can report its Merkle root',
  'only-pulled': 'a sync copies the data of the peer, but sends it nothing',
  'restart-unnoticed': 'a sync continues after the peer has restarted and lost its queued writes',
  'flush-left-out': 'a sync does not wait for queued disk writes',
  'listed-too-early': 'existing keys are listed while some are still queued for the disk',
  'end-in-memory': 'an exchange finishes before the peer has persisted what it received',
  'broken-off-counts': 'an interrupted exchange counts as complete',
  'place-read-late':
    'the log position of the peer is read at the end of an exchange instead of before its first hash',
  'place-not-stored': 'the log position of the peer includes changes that are not on disk yet',
  'place-before-the-log': 'a new log reports a position although older changes are not on disk yet',
  'newest-place':
    'a watch resumes after the latest exchange of the followed replica, however far behind the reader is',
  'one-home-says':
    'one followed replica decides where the watch resumes, although others also share keys with the new replica',
  'nothing-ahead': 'states reported after a switch of replicas are not flagged, although they may be older',
  'ahead-by-position':
    'only the log entries that were read count as reported, not the newer states that the records held',
} as const;

export type WatchBug = keyof typeof watchBugs;
