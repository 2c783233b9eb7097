/** The planted bugs. Each is a simpler design, and its description is a schedule that breaks it. */

export const backupBugs = {
  'scan-only': 'the backup reads B, a transaction commits, and the backup reads A',
  'trust-the-pause': 'a transaction that ignored the pause commits between two rereads',
  'leaderless-reread':
    'only r1 has the lock; the backup rereads r2 and r3, the lock reaches r2, and the backup polls r1 and r3',
  'any-majority':
    'the lock reaches r1 before the mark, and r2 after the scan of r2 and r3; the backup polls r1 and r3',
  'mark-before-flush': 'a lock that is queued for the disk is in neither the log nor the scan',
  'forgive-restart': 'a witness restarts, and its lost log held the lock',
} as const;

export type BackupBug = keyof typeof backupBugs;
