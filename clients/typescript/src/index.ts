export type { BatchKey, Mutation } from './batch.ts';
export {
  type Batch,
  BatchError,
  type BatchResult,
  type BatchStream,
  type BatchSuccess,
} from './batch-results.ts';
export { type Bucket, lastValue } from './bucket.ts';
export type {
  BucketChange,
  BucketChild,
  BucketChildrenOptions,
  BucketDeleteManyOptions,
  BucketDeleteOptions,
  BucketEntry,
  BucketEvent,
  BucketListing,
  BucketListOptions,
  BucketOptions,
  BucketPutIfAbsentOptions,
  BucketPutManyOptions,
  BucketPutOptions,
  BucketReadOptions,
  BucketSnapshot,
  BucketTouchOptions,
  BucketUpdateOptions,
  BucketWatch,
  BucketWatchOptions,
  ValueResolver,
} from './bucket-types.ts';
export { BulkWriteError, type FailedKey } from './bulk-write.ts';
export { Client, type ClientOptions } from './client.ts';
export { bytesCodec, type Codec, textCodec } from './codec.ts';
export type { Applied, CompareOptions, CompareResult, Condition, NotApplied } from './condition.ts';
export { Context } from './context.ts';
export type {
  Counter,
  CounterOptions,
  CounterState,
  DataTypeOptions,
  Extremum,
  Flag,
  MapField,
  Register,
  SharedMap,
  SharedSet,
} from './data-types.ts';
export type { DeletePrefixOptions, DeletePrefixResult, DeleteRangeOptions } from './delete-prefix.ts';
export type { TlsOptions } from './endpoints.ts';
export type { BucketSettings, ConflictPolicy } from './ensure-bucket.ts';
export {
  ConflictError,
  type ErrorDetail,
  type ErrorReason,
  KindredError,
  type ReplicaFailure,
  type StatusCode,
  type WriteOutcome,
} from './error.ts';
export type { FoundKey, KeyRange } from './found-key.ts';
export type {
  History,
  HistoryEntry,
  HistoryOptions,
  HistoryPoint,
  RevertOptions,
  RevertPrefixOptions,
  RevertPrefixResult,
  RevertResult,
  SkippedKey,
} from './history.ts';
export type { Lock, LockOptions } from './lock.ts';
export type { Mirror, MirrorEvent, MirrorOptions } from './mirror.ts';
export type {
  BatchGetOptions,
  BatchWriteOptions,
  BlindWrite,
  CallOptions,
  Causality,
  ConflictMode,
  ConsistencyLevel,
  DeleteOptions,
  Durability,
  Expiry,
  GetOptions,
  Handoff,
  Key,
  PutOptions,
  ReadOptions,
  TouchOptions,
  WriteOptions,
} from './options.ts';
export type { Pipeline, PipelineOptions } from './pipeline.ts';
export type { RegionChange, RegionOptions } from './regions.ts';
export { jsonSetUnion, lastWriter, type Resolver } from './resolver.ts';
export type {
  Absent,
  Conflict,
  Found,
  GetResult,
  KeyState,
  Merged,
  ReadReport,
  TouchResult,
  WriteOutcomeResult,
  WriteReport,
  WriteResult,
} from './results.ts';
export type { StreamOptions } from './resumed-stream.ts';
export type { KeyPlacement } from './routing.ts';
export type {
  CountOptions,
  FoundValue,
  GroupsOptions,
  ListedKey,
  Scan,
  ScanKeysOptions,
  ScanOptions,
  ScanProgress,
  ScanValuesOptions,
} from './scan.ts';
export type {
  Session,
  SessionDeleteOptions,
  SessionGetOptions,
  SessionOptions,
  SessionPutOptions,
  SessionTouchOptions,
} from './session.ts';
export type { Node, NodeState, Topology } from './topology.ts';
export type { TraceContext } from './trace-context.ts';
export type {
  AddOptions,
  CommitOptions,
  CounterBound,
  CounterUpperBound,
  NewCount,
  Transaction,
  TransactionResult,
} from './transaction.ts';
export {
  type Change,
  deletion,
  type UpdateFunction,
  type UpdateOptions,
  type UpdateResult,
} from './update.ts';
export { Value, type ValueAttributes, type ValueLike } from './value.ts';
export {
  compareDots,
  compareWritten,
  type DeletedVersion,
  type Dot,
  type ValueVersion,
  type Version,
} from './version.ts';
export type { KeyChange, Watch, WatchEvent, WatchOptions } from './watch.ts';
