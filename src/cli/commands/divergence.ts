import { type Command, InvalidArgumentError } from 'commander';
import {
  DiagnosticServiceDefinition,
  type MeasureDivergenceResponse,
} from '../../gen/kindred/v1/diagnostic.ts';
import {
  addNodeOption,
  askNodes,
  clusterNodes,
  failureLines,
  type NodeResponse,
} from '../../toolkit/client/cluster-nodes.ts';
import { addConnectionOptions, type ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { durationMsOf, formatDurationMs } from '../../toolkit/output/duration-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface DivergenceFlags extends ConnectionFlags {
  readonly node?: string;
  readonly sample: number;
}

const sampleDefault = 1_000;

export function addDivergenceCommand(program: Command, context: CommandContext): void {
  addNodeOption(
    addConnectionOptions(
      program
        .command('divergence')
        .description('sample keys on every node and count those whose replicas differ')
        .addHelpText(
          'after',
          '\nThe command repairs nothing. It exits with code 1 if it cannot check a node or a key.',
        )
        .argument('[bucket]', 'bucket to sample (default: all)'),
    ),
  )
    .option(
      '--sample <keys>',
      'number of keys to sample on each node, up to 10000',
      parseSample,
      sampleDefault,
    )
    .action(clientAction(context, measureDivergence));
}

async function measureDivergence(run: CommandRun<DivergenceFlags>, bucket = ''): Promise<number> {
  const { client, flags } = run;
  const responses = await askNodes(client, await clusterNodes(client, flags.node, 'inspect'), (node) =>
    node.call(DiagnosticServiceDefinition, 'measureDivergence', { bucket, sampleKeys: flags.sample }),
  );
  for (const one of responses)
    if (one.kind === 'failure' && one.failure.reason === 'BUCKET_UNKNOWN') throw one.failure;
  run.print({ nodes: responses.map(responseJson) }, divergenceText(responses));
  // Fail if any key could not be compared. Otherwise, a script that waits for the replicas to converge could stop too early.
  const all = responses.every((one) => one.kind === 'answer' && one.response.unknown === 0);
  return all ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

type Responses = readonly NodeResponse<MeasureDivergenceResponse>[];

function divergenceText(responses: Responses): string {
  const rows = responses.map((one) => {
    if (one.kind === 'failure') return [one.node.id, '-', '-', '-', '-'];
    const { response } = one;
    const oldest = durationMsOf(response.oldestDivergence);
    return [
      one.node.id,
      String(response.sampled),
      String(response.divergent),
      String(response.unknown),
      oldest === undefined ? '-' : formatDurationMs(oldest),
    ];
  });
  return [
    plainTable(['node', 'sampled', 'divergent', 'unknown', 'oldest missed write'], rows),
    `${summary(responses.flatMap((one) => (one.kind === 'answer' ? [one.response] : [])))}\n`,
    ...failureLines(responses),
  ].join('');
}

function summary(responses: readonly MeasureDivergenceResponse[]): string {
  const total = (count: (response: MeasureDivergenceResponse) => number): number =>
    responses.reduce((sum, response) => sum + count(response), 0);
  const sampled = total((response) => response.sampled);
  const divergent = total((response) => response.divergent);
  const unknown = total((response) => response.unknown);
  const share = sampled === 0 ? 0 : (divergent / sampled) * 100;
  const shareText = share.toFixed(share > 0 && share < 0.1 ? 3 : 1);
  const known =
    sampled === 0
      ? 'no keys were compared'
      : `${divergent} of ${sampled} sampled keys differ (${shareText}%)`;
  if (unknown === 0) return known;
  const silent = [...new Set(responses.flatMap((response) => response.unansweredBy))].sort();
  const why =
    silent.length === 0
      ? 'before the timeout. Try a smaller --sample or a longer --timeout.'
      : `because ${silent.join(', ')} did not respond`;
  return `${known}; ${unknown} could not be compared ${why}`;
}

function responseJson(one: Responses[number]) {
  if (one.kind === 'failure') return { node: one.node.id, error: one.failure.message };
  const { sampled, divergent, unknown, unansweredBy } = one.response;
  return {
    node: one.node.id,
    sampled,
    divergent,
    unknown,
    unansweredBy,
    oldestDivergenceMs: durationMsOf(one.response.oldestDivergence) ?? null,
    error: null,
  };
}

function parseSample(text: string): number {
  const count = Number(text);
  if (!Number.isSafeInteger(count) || count < 1 || count > 10_000) {
    throw new InvalidArgumentError('It must be a whole number from 1 to 10000.');
  }
  return count;
}
