/** `kindred divergence`: takes a sample of every node's keys, and says for how many of them the replicas differ now. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import {
  DiagnosticServiceDefinition,
  type MeasureDivergenceResponse,
} from '../../gen/kindred/v1/diagnostic.ts';
import { addNodeOption, askNodes, clusterNodes, type NodeAnswer } from '../client/cluster-nodes.ts';
import { formatDurationMs } from '../output/duration-text.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { addConnectionOptions, type ConnectionFlags } from '../client/request-options.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';
import { plainTable } from '../output/table.ts';

interface DivergenceFlags extends ConnectionFlags {
  readonly node?: string;
  readonly sample: number;
}

const sampleDefault = 1_000;

/** Adds the command to `program`. */
export function addDivergenceCommand(program: Command, context: CommandContext): void {
  const { terminal } = context;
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
    .addOption(
      new Option('--sample <keys>', 'number of keys to sample on each node, up to 10000')
        .argParser(parseSample)
        .default(sampleDefault),
    )
    .action(async (bucket: string | undefined, flags: DivergenceFlags) => {
      await runClientCommand(context, flags, async (client) => {
        const nodes = await clusterNodes(client, flags.node);
        const request = { bucket: bucket ?? '', sampleKeys: flags.sample };
        const answers = await askNodes(client, nodes, (node) =>
          node.call(DiagnosticServiceDefinition, 'measureDivergence', request),
        );
        const wrong = answers.find(
          (one) => one.kind === 'failure' && one.failure.reason === 'BUCKET_UNKNOWN',
        );
        if (wrong?.kind === 'failure') throw wrong.failure;
        terminal.out(
          flags.json === true
            ? `${JSON.stringify({ nodes: answers.map(answerJson) })}\n`
            : divergenceText(answers),
        );
        // A script that waits until no key differs must not stop while some keys could not be compared.
        const all = answers.every((one) => one.kind === 'answer' && one.answer.unknown === 0);
        return { exit: all ? CLIENT_EXIT.ok : CLIENT_EXIT.failed };
      });
    });
}

type Answers = readonly NodeAnswer<MeasureDivergenceResponse>[];

function divergenceText(answers: Answers): string {
  const rows = answers.map((one) => {
    if (one.kind === 'failure') return [one.node.id, '-', '-', '-', '-'];
    const { answer } = one;
    const oldest = oldestMs(answer);
    return [
      one.node.id,
      String(answer.sampled),
      String(answer.divergent),
      String(answer.unknown),
      oldest === null ? '-' : formatDurationMs(oldest),
    ];
  });
  const notes = answers.flatMap((one) =>
    one.kind === 'failure' ? [`${one.node.id}: does not answer here: ${one.failure.message}\n`] : [],
  );
  return [
    plainTable(['node', 'compared', 'differ', 'unknown', 'oldest write missed'], rows),
    `${summary(answers.flatMap((one) => (one.kind === 'answer' ? [one.answer] : [])))}\n`,
    ...notes,
  ].join('');
}

/** One sentence. Beside the keys that differ it always tells how many could not be compared. */
function summary(answers: readonly MeasureDivergenceResponse[]): string {
  const total = (count: (answer: MeasureDivergenceResponse) => number): number =>
    answers.reduce((sum, answer) => sum + count(answer), 0);
  const sampled = total((answer) => answer.sampled);
  const divergent = total((answer) => answer.divergent);
  const unknown = total((answer) => answer.unknown);
  const share = sampled === 0 ? 0 : (divergent / sampled) * 100;
  const shareText = share.toFixed(share > 0 && share < 0.1 ? 3 : 1);
  const known =
    sampled === 0
      ? 'no keys, sampled on each node, were compared'
      : `of ${sampled} keys, sampled on each node, ${divergent} differ (${shareText} %)`;
  if (unknown === 0) return known;
  const silent = [...new Set(answers.flatMap((answer) => answer.unansweredBy))].sort();
  const why =
    silent.length === 0 ? 'for want of an answer in time' : `because ${silent.join(', ')} did not answer`;
  return `${known}; ${unknown} could not be compared ${why}`;
}

function answerJson(one: Answers[number]) {
  if (one.kind === 'failure') return { node: one.node.id, error: one.failure.message };
  const { sampled, divergent, unknown, unansweredBy } = one.answer;
  return {
    node: one.node.id,
    sampled,
    divergent,
    unknown,
    unansweredBy,
    oldestDivergenceMs: oldestMs(one.answer),
    error: null,
  };
}

function oldestMs({ oldestDivergence }: MeasureDivergenceResponse): number | null {
  return oldestDivergence === undefined
    ? null
    : oldestDivergence.seconds * 1_000 + oldestDivergence.nanos / 1e6;
}

function parseSample(text: string): number {
  const count = Number(text);
  if (!Number.isSafeInteger(count) || count < 1 || count > 10_000) {
    throw new InvalidArgumentError('It must be a whole number from 1 to 10000.');
  }
  return count;
}
