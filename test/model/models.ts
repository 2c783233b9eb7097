import { type BackupBug, backupBugs } from './backups/backup-bugs.ts';
import { runBackupModel } from './backups/backup-model.ts';
import { type ConsensusBug, consensusBugs, jointReadBugs } from './consensus/consensus-bugs.ts';
import { runConsensusModel, runJointReadModel } from './consensus/consensus-model.ts';
import { type GrowingBug, growingBugs } from './growing/growing-bugs.ts';
import { runGrowingModel } from './growing/growing-model.ts';
import { runHistoryModel } from './history-model.ts';
import { type HistoryRules, plantedBugs as historyBugs, realRules as historyRules } from './history-rules.ts';
import { type JournalBug, journalBugs } from './journal/journal-bugs.ts';
import { runJournalModel } from './journal/journal-model.ts';
import { type LifetimeBug, lifetimeBugs, runLifetimeModel } from './lifetime-model.ts';
import { runRecordModel } from './record-model.ts';
import { plantedBugs, type RecordRules, realRules } from './record-rules.ts';
import { type RegionsBug, regionsBugs } from './regions/regions-bugs.ts';
import { runRegionsModel } from './regions/regions-model.ts';
import { type TransactionBug, transactionBugs } from './transactions/transaction-bugs.ts';
import { runTransactionModel } from './transactions/transaction-model.ts';
import { type WatchBug, watchBugs } from './watch/watch-bugs.ts';
import { runWatchModel } from './watch/watch-model.ts';

export interface Model {
  readonly about: string;
  /** The default for `--runs`. */
  readonly runs: number;
  readonly bugs: readonly string[];
  /** Executes one run, which the seed fully determines. Returns the violation, if any. */
  readonly play: (seed: number, bug?: string, trace?: (line: string) => void) => string | undefined;
}

export const models: Readonly<Record<string, Model>> = {
  record: {
    about: 'replication of one key, using the real write and merge logic',
    runs: 1_000_000,
    bugs: Object.keys(plantedBugs),
    play: (seed, bug, trace) => {
      const rules = bug === undefined ? realRules : (plantedBugs[bug] as RecordRules);
      return runRecordModel(seed, rules, trace)?.kind;
    },
  },
  lifetimes: {
    about: 'one expiring CRDT through cuts and old records, using the real write and merge logic',
    runs: 50_000,
    bugs: Object.keys(lifetimeBugs),
    play: (seed, bug, trace) => runLifetimeModel(seed, bug as LifetimeBug | undefined, trace),
  },
  history: {
    about: 'vector clock compaction while replicas crash and lose their disks',
    runs: 100_000,
    bugs: Object.keys(historyBugs),
    play: (seed, bug, trace) => {
      const rules = bug === undefined ? historyRules : (historyBugs[bug] as HistoryRules);
      return runHistoryModel(seed, rules, trace).violation;
    },
  },
  growing: {
    about: 'membership changes under client traffic',
    runs: 60_000,
    bugs: Object.keys(growingBugs),
    play: (seed, bug, trace) => {
      const { violation } = runGrowingModel(seed, bug as GrowingBug | undefined, trace);
      if (violation !== undefined) trace?.(`${violation.kind}: ${violation.detail}`);
      return violation?.kind;
    },
  },
  consensus: {
    about: 'one linearizable key, using the real leader and acceptor logic',
    runs: 1_000_000,
    bugs: Object.keys(consensusBugs),
    play: (seed, bug, trace) => {
      const { violation } = runConsensusModel(seed, bug as ConsensusBug | undefined, trace);
      if (violation !== undefined) trace?.(violation);
      return violation;
    },
  },
  'joint-reads': {
    about: 'the consensus model, with the real logic of reads that take several keys in one pass',
    runs: 300_000,
    bugs: Object.keys(jointReadBugs),
    play: (seed, bug, trace) => runJointReadModel(seed, bug as ConsensusBug | undefined, trace).violation,
  },
  regions: {
    about: 'one key in three regions, with relays, hints, tombstones, the lag and the barrier',
    runs: 20_000,
    bugs: Object.keys(regionsBugs),
    play: (seed, bug, trace) => runRegionsModel(seed, bug as RegionsBug | undefined, trace).violation,
  },
  transactions: {
    about: 'transactions and leases on a few linearizable keys, using the real rules for status records',
    runs: 2_000,
    bugs: Object.keys(transactionBugs),
    play: (seed, bug, trace) => runTransactionModel(seed, bug as TransactionBug | undefined, trace),
  },
  journal: {
    about: 'transactions that commit in one round, using the real rules of recovery',
    runs: 100_000,
    bugs: Object.keys(journalBugs),
    play: (seed, bug, trace) => {
      const violation = runJournalModel(seed, bug as JournalBug | undefined);
      if (violation !== undefined) trace?.(violation);
      return violation;
    },
  },
  backups: {
    about: 'a backup of a few linearizable keys during transactions',
    runs: 100_000,
    bugs: Object.keys(backupBugs),
    play: (seed, bug) => {
      const outcome = runBackupModel(seed, bug as BackupBug | undefined);
      return outcome.kind === 'violation' ? outcome.problem : undefined;
    },
  },
  watch: {
    about: 'watches on a few partitions, using the real watch logic',
    runs: 20_000,
    bugs: Object.keys(watchBugs),
    play: (seed, bug, trace) => runWatchModel(seed, bug as WatchBug | undefined, trace).violation,
  },
};
