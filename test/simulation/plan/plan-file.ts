/** Reads and writes plans as JSON, and validates all input. */

import { z } from 'zod';
import { checkPlan } from './check-plan.ts';
import { features, type SeedPlan, userStories } from './seed-plan.ts';

/** Lists all problems with an invalid plan. */
export class PlanError extends Error {
  override readonly name = 'PlanError';
  readonly problems: readonly string[];

  constructor(problems: readonly string[]) {
    super(problems.join('; '));
    this.problems = problems;
  }
}

const count = z.number().int().min(0).max(1_000_000_000);
const signed = z.number().int().min(-1_000_000_000).max(1_000_000_000);
const percent = z.number().int().min(0).max(100);
const name = z.string().min(1).max(64);
const nodesMax = 16;
const group = z.array(name).max(nodesMax);

const regionCopies = z.record(name, z.number().int().min(1).max(15));
const bucketCopies = z.record(name, regionCopies);

const fault = z.object({ id: count, atMs: count, afterMapMs: count.optional() });
const kind = <Kind extends string, Shape extends z.ZodRawShape>(kind: Kind, shape: Shape) =>
  fault.extend({ kind: z.literal(kind), ...shape }).strict();
const pair = { from: name, to: name };
const lasting = { node: name, forMs: count };

const faults = z.discriminatedUnion('kind', [
  kind('crash', { node: name, downMs: count, power: z.boolean(), midWrite: z.boolean().optional() }),
  kind('suspend', lasting),
  kind('freeze', lasting),
  kind('restart', { node: name, downMs: count }),
  kind('late-founder', { node: name, downMs: count }),
  kind('partition', { from: group, to: group, direction: z.enum(['both', 'one-way']), forMs: count }),
  kind('move', { nodes: group, downMs: count, updatesAllFiles: z.boolean() }),
  kind('throttle', { from: group, to: group, bytesPerSecond: count.min(1), forMs: count }),
  kind('swap-regions', { nodes: group.length(2), forMs: count }),
  kind('cut', pair),
  kind('slow-link', { ...pair, extraMs: count, forMs: count }),
  kind('half-open', { ...pair, forMs: count }),
  kind('client-cut', { ...lasting, direction: z.enum(['requests', 'answers']) }),
  kind('slow-process', { ...lasting, lagMs: count }),
  kind('slow-disk', { ...lasting, factor: count.min(1) }),
  kind('hung-disk', lasting),
  kind('disk-error', { node: name, applied: z.boolean(), downMs: count }),
  kind('read-error', { ...lasting, percent }),
  kind('disk-full', lasting),
  kind('disk-low', { ...lasting, isFull: z.boolean() }),
  kind('bit-flip', { node: name, records: count }),
  kind('wipe', { node: name, downMs: count }),
  kind('loss', { node: name }),
  kind('restore', { node: name, ageMs: count, downMs: count, belowFileSystem: z.boolean().optional() }),
  kind('clock-jump', { node: name, byMs: signed }),
  kind('clock-step', { nodes: group, byMs: z.int(), forMs: count }),
  kind('clock-stop', lasting),
]);

const profile = z.enum([
  'register',
  'session',
  'merger',
  'blind',
  'retrier',
  'deleter',
  'expirer',
  'batcher',
  'streamer',
  'reader',
  'mixed',
  'updater',
  'linearizer',
  'counter',
  'poller',
]);

const planProfile = z.enum([
  'mixed',
  'crash',
  'pause',
  'partition',
  'wiped-disk',
  'restored-disk',
  'skew',
  'slow-peers',
  'long-absence',
  'deletes',
  'quiet',
  'upgrade',
  'updates',
  'linearizable',
  'watches',
  'scans',
  'exports',
  'range-deletes',
  'locks',
  'restores',
  'everything',
  'grow',
  'shrink',
  'replace',
  'churn',
  'copies',
  'addresses',
  'clock-steps',
  'slow-nodes',
  'stubs',
  'history',
  'transactions',
  'backups',
  'combinations',
  'machines',
  'users',
  'user-clocks',
  'foundings',
  'regions',
]);

const act = <Kind extends string, Shape extends z.ZodRawShape>(kind: Kind, shape: Shape) =>
  z.strictObject({ kind: z.literal(kind), atMs: count, timeoutMs: count.optional(), ...shape });

const acts = z.discriminatedUnion('kind', [
  act('add', { node: name }),
  act('remove', { node: name }),
  act('replace', { node: name, by: name, lost: z.boolean() }),
  act('weight', { node: name, weight: z.number().min(0.1).max(10) }),
  act('create-bucket', { name }),
  act('copies', { bucket: name, copies: z.number().int().min(1).max(15) }),
  act('name-region', { region: name }),
  act('add-region', { nodes: group, copies: bucketCopies }),
  act('region-copies', { bucket: name, copies: regionCopies }),
  act('remove-region', { region: name, lost: z.boolean() }),
  act('abort', {}),
]);

const plan = z.strictObject({
  seed: z.number().int().min(0),
  nodes: group,
  staleDnsMs: count.optional(),
  machines: z.record(name, z.strictObject({ shards: count.min(1).max(9), zone: name })).optional(),
  partitions: count,
  network: z.strictObject({
    latencyMin: count,
    latencyMax: count,
    lossPercent: percent,
    retransmitMicros: count,
    spikePercent: percent,
    spikeMicros: count,
    resetPerTenThousand: z.number().int().min(0).max(10_000),
    sendBytesMax: z.number().int().min(1).optional(),
  }),
  disk: z.strictObject({
    writeMin: count,
    writeMax: count,
    syncMin: count,
    syncMax: count,
    stallPercent: percent,
    stallMicros: count,
  }),
  clocks: z.array(z.strictObject({ node: name, wallOffsetMicros: signed, driftPpm: signed })).max(nodesMax),
  clients: z
    .array(
      z.strictObject({
        name,
        seed: z.number().int().min(0),
        operations: count,
        profile,
        pauseMs: count,
        keys: z.array(z.strictObject({ bucket: name, key: name })).max(100),
        bufferedPercent: percent.optional(),
        syncOnePercent: percent.optional(),
        writeTimeoutMs: count.optional(),
        avoidsTouches: z.boolean().optional(),
        region: z
          .strictObject({
            initialRegion: name,
            movePercent: percent,
            levels: z.enum(['local', 'each', 'global', 'mixed']),
          })
          .optional(),
      }),
    )
    .max(64),
  faults: z.array(faults).max(1000),
  rarePaths: z.record(name, percent),
  cacheBytes: count.optional(),
  profile: planProfile.optional(),
  repair: z
    .strictObject({
      graceMs: count.min(1).optional(),
      comparisonMs: count.min(100),
      closingGraceMs: count.min(1).optional(),
    })
    .optional(),
  trial: z.enum(['crash', 'power', 'link']).optional(),
  watchers: z.number().int().min(1).max(9).optional(),
  lateWatchersMs: z.array(count).max(9).optional(),
  steadyWatchersMs: z.array(count).max(20).optional(),
  scanners: z.number().int().min(1).max(9).optional(),
  exporters: z.number().int().min(1).max(9).optional(),
  lockHolders: z.number().int().min(1).max(9).optional(),
  backupWindows: z
    .array(z.strictObject({ node: z.string(), fromMs: z.number().int(), toMs: z.number().int() }))
    .optional(),
  backupWriters: z.number().int().min(1).max(9).optional(),
  transactors: z.number().int().min(1).max(9).optional(),
  resenders: z.number().int().min(1).max(9).optional(),
  plainStubs: z.boolean().optional(),
  historians: z.boolean().optional(),
  diskCopies: z
    .strictObject({ atMs: count, belowFileSystem: z.boolean(), separates: z.boolean() })
    .optional(),
  ttlCounters: z.number().int().min(1).max(9).optional(),
  features: z.array(z.enum(features)).optional(),
  quotaBytes: count.min(1).optional(),
  readers: z.number().int().min(1).max(9).optional(),
  capacity: z.strictObject({ freeBytes: z.record(name, count), reserveBytes: count.min(1) }).optional(),
  users: z
    .strictObject({ story: z.enum(userStories), spanMs: count, reclaiming: group.optional() })
    .optional(),
  restores: z.boolean().optional(),
  rangeDeleters: z.number().int().min(1).max(9).optional(),
  reconfiguration: z
    .strictObject({
      joining: group,
      operators: z.array(z.strictObject({ name, acts: z.array(acts).max(100) })).max(9),
    })
    .optional(),
  regions: z
    .strictObject({
      story: name,
      ofNodes: z.record(name, name),
      copies: bucketCopies.optional(),
      leaderRegion: name.optional(),
      delayMs: count,
      isLocallyCalm: z.boolean().optional(),
      lagCheckMs: count.min(1),
      countsWanCopies: z.boolean().optional(),
      barriers: z
        .array(z.strictObject({ atMs: count, region: name }))
        .max(9)
        .optional(),
    })
    .optional(),
});

/** Validates parsed JSON as a plan. Throws `PlanError` if it is invalid. */
export function parsePlan(value: unknown): SeedPlan {
  const parsed = plan.safeParse(value);
  if (!parsed.success) {
    throw new PlanError(parsed.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`));
  }
  const problems = checkPlan(parsed.data);
  if (problems.length > 0) throw new PlanError(problems);
  return parsed.data;
}

/** Formats JSON in the repository's style, keeping short values on one line so that plans diff well. */
export function printPlan(value: unknown): string {
  return `${printJson(value, '', 0)}\n`;
}

const lineWidth = 110;

/** `used` is the width already taken on the first line, including the trailing comma. */
function printJson(value: unknown, indent: string, used: number): string {
  const flat = printFlat(value);
  if (typeof value !== 'object' || value === null || used + flat.length <= lineWidth) return flat;
  const inner = `${indent}  `;
  if (Array.isArray(value)) {
    const items = value.map((item) => inner + printJson(item, inner, inner.length + 1));
    return `[\n${items.join(',\n')}\n${indent}]`;
  }
  const lines = definedEntries(value).map(([name, item]) => {
    const start = `${inner}${JSON.stringify(name)}: `;
    return start + printJson(item, inner, start.length + 1);
  });
  return `{\n${lines.join(',\n')}\n${indent}}`;
}

function printFlat(value: unknown): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(printFlat).join(', ')}]`;
  const fields = definedEntries(value).map(([name, item]) => `${JSON.stringify(name)}: ${printFlat(item)}`);
  return fields.length === 0 ? '{}' : `{ ${fields.join(', ')} }`;
}

function definedEntries(value: object): readonly (readonly [string, unknown])[] {
  return Object.entries(value).filter(([, item]) => item !== undefined);
}
