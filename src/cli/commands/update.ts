/** `kindred update` modifies a CRDT. All changes on one command line are applied together to the same field. */

import type { Command } from 'commander';
import { type Change, KeyValueServiceDefinition, UpdateRequest } from '../../gen/kindred/v1/kv.ts';
import { Value } from '../../gen/kindred/v1/types.ts';
import { isSameRegion } from '../../toolkit/client/regions.ts';
import {
  addWriteOptions,
  collect,
  encodingOf,
  keyOf,
  parseContext,
  type WriteFlags,
  writeOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { parseBytes, toBase64Url } from '../../toolkit/output/bytes-text.ts';
import { mergedJson, mergedLines } from '../../toolkit/output/merged-text.ts';
import { dotJson, keyJson, writeReportJson, writeReportText } from '../../toolkit/output/response-text.ts';
import { optionName } from '../../toolkit/output/suggested-command.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { listUnder } from '../help.ts';
import { announcedOptions, ttlOf } from './write.ts';

interface UpdateFlags extends WriteFlags {
  readonly field: readonly string[];
  readonly count?: string;
  readonly countUp?: string;
  readonly atLeast?: string;
  readonly atMost?: string;
  readonly flag?: string;
  readonly assign?: string;
  readonly add: readonly string[];
  readonly drop: readonly string[];
  readonly onceAdd: readonly string[];
  readonly onceDrop: readonly string[];
  readonly remove?: boolean;
  readonly ttl?: string;
}

type Action = NonNullable<Change['change']>;

export function addUpdateCommand(program: Command, context: CommandContext): void {
  const command = addWriteOptions(
    program
      .command('update <key>')
      .description('update a counter, set or other CRDT and print its new value'),
  )
    .option('--field <name>', 'update this field of a map; repeat the option for nested fields', collect, [])
    .option('--count <number>', 'add to a counter; a negative number subtracts')
    .option('--count-up <number>', 'add to a grow-only counter')
    .option('--at-least <number>', 'raise a maximum to at least this number')
    .option('--at-most <number>', 'lower a minimum to at most this number')
    .option('--flag <on|off>', 'enable or disable a flag')
    .option('--assign <value>', 'set a last-write-wins register')
    .option('--add <member>', 'add a member to a set; repeatable', collect, [])
    .option('--drop <member>', 'remove a member from a set; repeatable', collect, [])
    .option(
      '--once-add <member>',
      'add a member to a two-phase set, where a removed member can never be added again',
      collect,
      [],
    )
    .option('--once-drop <member>', 'permanently remove a member from a two-phase set', collect, [])
    .option('--remove', 'remove the --field and everything in it')
    .option(
      '--ttl <duration>',
      'if this update creates the value, expire it after this long, such as 30s, 5m or 1h',
    )
    .action(clientAction(context, update));
  listUnder(command, 'Set options:', ['--add', '--drop', '--once-add', '--once-drop']);
}

/** Prints the new value on standard output, and the report on standard error. */
async function update(run: CommandRun<UpdateFlags>, keyText: string): Promise<void> {
  const { flags, terminal } = run;
  run.key = keyText;
  const options = writeOptionsOf(flags);
  const key = keyOf(keyText, flags);
  const request = UpdateRequest.create({
    key,
    changes: changesOf(flags),
    context: parseContext(flags.context, '--context') ?? new Uint8Array(),
    ttl: flags.ttl === undefined ? undefined : ttlOf(flags.ttl),
  });
  // Don't retry an update in another region if its outcome is unknown, because that region may not see the earlier attempt.
  const { value, dot, context, report } = await run.client.mutate(
    KeyValueServiceDefinition,
    'update',
    { ...request, options: announcedOptions(run, options) },
    isSameRegion,
  );
  const json = {
    key: keyJson(key),
    value: value === undefined ? null : mergedJson(value),
    dot: dotJson(dot),
    context: toBase64Url(context),
    requestId: run.requestId,
    report: writeReportJson(report),
  };
  run.print(json, () => {
    if (value === undefined)
      run.note('updated; the new value is too large for the response. Read it with "kindred get"');
    else for (const line of mergedLines(value)) terminal.out(`${line}\n`);
    if (terminal.errIsTerminal && report !== undefined) run.note(writeReportText(report));
  });
}

function changesOf(flags: UpdateFlags): Change[] {
  const actions: Action[] = [];
  // The removal goes first, because it would erase the changes before it.
  if (flags.remove === true) actions.push({ $case: 'remove', value: true });
  for (const name of ['count', 'countUp', 'atLeast', 'atMost'] as const) {
    const value = flags[name];
    if (value !== undefined) actions.push({ $case: name, value: integerOf(value, name) });
  }
  if (flags.flag !== undefined) {
    if (!['on', 'off'].includes(flags.flag))
      throw new UsageError(`--flag is "${flags.flag}", but must be on or off`);
    actions.push({ $case: 'flag', value: flags.flag === 'on' });
  }
  const bytesOf = (text: string, what: string): Uint8Array => parseBytes(text, encodingOf(flags), what);
  if (flags.assign !== undefined) {
    actions.push({ $case: 'assign', value: Value.create({ data: bytesOf(flags.assign, '--assign') }) });
  }
  const [add, remove] = [
    flags.add.map((one) => bytesOf(one, '--add')),
    flags.drop.map((one) => bytesOf(one, '--drop')),
  ];
  if (add.length + remove.length > 0) actions.push({ $case: 'set', value: { add, remove } });
  const once = {
    add: flags.onceAdd.map((one) => bytesOf(one, '--once-add')),
    remove: flags.onceDrop.map((one) => bytesOf(one, '--once-drop')),
  };
  if (once.add.length + once.remove.length > 0) actions.push({ $case: 'onceSet', value: once });
  if (actions.length === 0)
    throw new UsageError('specify a change, such as --count 1 or --add MEMBER (see --help)');
  return actions.map((change) => ({ path: [...flags.field], change }));
}

function integerOf(text: string, name: string): string {
  const [min, max] = name === 'countUp' ? [0n, 2n ** 64n - 1n] : [-(2n ** 63n), 2n ** 63n - 1n];
  const value = /^[+-]?\d+$/.test(text) ? BigInt(text) : undefined;
  if (value !== undefined && value >= min && value <= max) return String(value);
  throw new UsageError(`${optionName(name)} is "${text}", but must be a whole number from ${min} to ${max}`);
}
