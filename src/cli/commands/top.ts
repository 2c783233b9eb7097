import type { Command } from 'commander';
import { grouped } from '../../core/failure.ts';
import { DiagnosticServiceDefinition, type GetHotSpotsResponse } from '../../gen/kindred/v1/diagnostic.ts';
import type { Key } from '../../gen/kindred/v1/types.ts';
import {
  addNodeOption,
  askNodes,
  clusterNodes,
  failureLines,
  type NodeResponse,
} from '../../toolkit/client/cluster-nodes.ts';
import {
  addConnectionOptions,
  type ConnectionFlags,
  parseCount,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { previewBytes } from '../../toolkit/output/bytes-text.ts';
import { keyJson, keyText } from '../../toolkit/output/response-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface TopFlags extends ConnectionFlags {
  readonly node?: string;
  readonly count: number;
}

const countDefault = 10;
/** The maximum number of entries that a node returns. */
const askedMax = 100;

type Responses = readonly NodeResponse<GetHotSpotsResponse>[];

export function addTopCommand(program: Command, context: CommandContext): void {
  addNodeOption(addConnectionOptions(program.command('top').description('show the busiest keys and clients')))
    .option('--count <number>', 'number of entries in each list', parseCount, countDefault)
    .action(clientAction(context, top));
}

async function top(run: CommandRun<TopFlags>): Promise<number> {
  const { client, flags } = run;
  // Request as many entries as possible, because a key that is hot cluster-wide may rank low on each individual node.
  const responses = await askNodes(client, await clusterNodes(client, flags.node, 'inspect'), (node) =>
    node.call(DiagnosticServiceDefinition, 'getHotSpots', { limit: askedMax }),
  );
  const spots = joined(responses, flags.count);
  run.print(spotsJson(spots, responses), textOf(spots, responses));
  return responses.every(({ kind }) => kind === 'answer') ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

interface Spot<What> {
  readonly what: What;
  readonly perSecond: number;
}

interface Spots {
  readonly perSecond: number;
  /** True if at least one node has been up long enough to report rates. */
  readonly isKnown: boolean;
  readonly read: readonly Spot<Key>[];
  readonly written: readonly Spot<Key>[];
  readonly callers: readonly Spot<string>[];
  readonly deadScans: readonly Spot<Key>[];
}

function joined(responses: Responses, count: number): Spots {
  const all = responses.flatMap((one) => (one.kind === 'answer' ? [one.response] : []));
  const keys = (of: (response: GetHotSpotsResponse) => GetHotSpotsResponse['read']): readonly Spot<Key>[] =>
    summed(
      all
        .flatMap(of)
        .flatMap(({ key, operationsPerSecond }) =>
          key === undefined ? [] : [{ what: key, perSecond: operationsPerSecond }],
        ),
      (key) => JSON.stringify(keyJson(key)),
      count,
    );
  return {
    perSecond: all.reduce((sum, { operationsPerSecond }) => sum + operationsPerSecond, 0),
    isKnown: all.some(({ period }) => period !== undefined),
    read: keys(({ read }) => read),
    written: keys(({ written }) => written),
    deadScans: keys(({ deadScans }) => deadScans),
    callers: summed(
      all.flatMap(({ callers }) =>
        callers.map(({ name, operationsPerSecond }) => ({ what: name, perSecond: operationsPerSecond })),
      ),
      (name) => name,
      count,
    ),
  };
}

function summed<What>(
  spots: readonly Spot<What>[],
  nameOf: (what: What) => string,
  count: number,
): readonly Spot<What>[] {
  const sums = new Map<string, Spot<What>>();
  for (const { what, perSecond } of spots) {
    const name = nameOf(what);
    sums.set(name, { what, perSecond: perSecond + (sums.get(name)?.perSecond ?? 0) });
  }
  return [...sums.values()].sort((one, other) => other.perSecond - one.perSecond).slice(0, count);
}

function textOf(spots: Spots, responses: Responses): string {
  const notes = failureLines(responses);
  if (responses.every(({ kind }) => kind !== 'answer')) return notes.join('');
  if (!spots.isKnown) return ['no node has been up for ten seconds yet\n', ...notes].join('');
  const rateText = (perSecond: number): string => grouped(Math.round(perSecond));
  const shareText = (perSecond: number): string => `${((100 * perSecond) / spots.perSecond).toFixed(1)}%`;
  const table = <What>(title: string, rows: readonly Spot<What>[], text: (what: What) => string): string =>
    rows.length === 0
      ? ''
      : `${plainTable(
          ['ops/s', 'share', title],
          rows.map(({ what, perSecond }) => [rateText(perSecond), shareText(perSecond), text(what)]),
        )}\n`;
  const where = (key: Key): string => `${key.bucket} ${keyText(key)}`;
  const dead = spots.deadScans.map(({ what: { bucket, group }, perSecond }) => [
    rateText(perSecond),
    group === undefined ? bucket : `${bucket} ${previewBytes(group)}`,
  ]);
  return [
    `${rateText(spots.perSecond)} operations per second over the last ten seconds (sampled)\n\n`,
    table('keys read', spots.read, where),
    table('keys written', spots.written, where),
    table('clients', spots.callers, (name) => name || '-'),
    dead.length === 0
      ? ''
      : plainTable(['dead keys/s', 'scans that mostly read deleted or expired keys'], dead),
    ...notes,
  ].join('');
}

function spotsJson({ perSecond, read, written, callers, deadScans }: Spots, responses: Responses): object {
  const keys = (spots: readonly Spot<Key>[]): readonly object[] =>
    spots.map((spot) => ({ key: keyJson(spot.what), perSecond: Math.round(spot.perSecond) }));
  return {
    perSecond: Math.round(perSecond),
    read: keys(read),
    written: keys(written),
    clients: callers.map((spot) => ({ name: spot.what, perSecond: Math.round(spot.perSecond) })),
    deadScans: keys(deadScans),
    errors: responses.flatMap((one) =>
      one.kind === 'failure' ? [{ node: one.node.id, error: one.failure.message }] : [],
    ),
  };
}
