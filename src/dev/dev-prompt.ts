/** The interactive prompt of `kindred dev`. */

import { createInterface } from 'node:readline';
import { escapeControls } from '../core/control-characters.ts';
import { expandAlias } from '../toolkit/aliases.ts';
import { plainTable } from '../toolkit/output/table.ts';
import { type Terminal, UsageError } from '../toolkit/output/terminal.ts';
import type { DevActions } from './dev-actions.ts';
import { type Action, LOAD_RATE_MAX, NODE_ACTIONS } from './playground/playground-state.ts';
import { parseDelayMs } from './region-flags.ts';
import type { SessionContext } from './session-context.ts';

export const COMMAND_HELP =
  'kill n2 (like kill -9), stop n2, start n2, add, remove n2, replace n2, status, quit';
export const EXPERIMENT_HELP =
  'pause n2, slow n2 (its disk), resume n2, cut n3, cut n1 n2, heal, load 20, load off, conflict';
export const CLIENT_HELP = `put greeting "hello world", get greeting, delete greeting, scan --values, help`;

/** The `kindred` commands that can be typed at the prompt. None of them needs interactive input. */
const CLIENT_COMMANDS: readonly string[] = [
  ...['get', 'put', 'delete', 'touch', 'update', 'resolve', 'scan', 'ls', 'count', 'inspect', 'locate'],
  ...['history', 'revert'],
  ...['buckets', 'bucket', 'cluster', 'region', 'top', 'repair', 'divergence', 'access', 'token', 'version'],
];

/** Returns no lines unless the cluster has several regions. */
export function regionHelp([first, second]: readonly string[]): string[] {
  if (second === undefined) return [];
  return [
    `cut ${second}, cut ${first} ${second}, delay 200ms, add ${second}, via ${second} get greeting, region wait ${second}`,
  ];
}

interface PromptParts extends SessionContext {
  readonly stdin: Terminal['stdin'];
  readonly actions: DevActions;
  readonly quit: () => void;
}

export function readCommands(parts: PromptParts): { close(): void } {
  const { stdin, client, giveUp, say } = parts;
  const lines = createInterface({ input: stdin });
  // Stop reading if the terminal goes away.
  stdin.on('error', () => lines.close());
  // Run commands one at a time, so that a script can write a key, kill a node and then read the key.
  let previous = Promise.resolve();
  lines.on('line', (line) => {
    previous = previous
      .then(() => runCommand(expandAlias(promptWords(line)), parts))
      .catch((error: Error) => {
        if (!giveUp.aborted) say(escapeControls(client.errorText(error)));
      });
  });
  return lines;
}

async function runCommand(words: readonly string[], parts: PromptParts): Promise<void> {
  const { cluster, regions, actions, client, say } = parts;
  const [verb = '', ...rest] = words;
  if (verb === '') return;
  if (['quit', 'exit', 'q'].includes(verb)) return parts.quit();
  if (verb === 'status') return say(statusText(parts));
  await parts.ready;
  if (parts.giveUp.aborted) return;
  if (CLIENT_COMMANDS.includes(verb)) return await client.run(words);
  if (verb === 'via') return await runVia(rest, parts);
  if (verb === 'add' && rest.length > 0 && regions.names.length === 0)
    return say('add starts a new node and takes no arguments. To store a value, type: put KEY VALUE');
  const action = actionOf(verb, rest);
  if (action !== undefined) {
    if ('node' in action && rest.length > 1)
      say(`warning: ${verb} takes one node, so it ignores ${escapeControls(rest.slice(1).join(' '))}`);
    await actions.perform(action);
    return;
  }
  if (verb !== 'help') say(`unknown or incomplete command: ${escapeControls(verb)}`);
  say(`commands: ${COMMAND_HELP}; nodes: ${cluster.ids.join(', ')}`);
  say(`experiments: ${EXPERIMENT_HELP}`);
  for (const line of regionHelp(regions.names)) say(`regions: ${line}`);
  say(
    `client commands: ${CLIENT_COMMANDS.join(', ')}. To choose the node, type: via n1 get greeting. To see a command's options, add --help, as in: put --help`,
  );
}

async function runVia(
  [name, ...typed]: readonly string[],
  { cluster, regions, client }: PromptParts,
): Promise<void> {
  const words = expandAlias(typed);
  if (name === undefined || !CLIENT_COMMANDS.includes(words[0] ?? ''))
    throw new UsageError(
      `via takes a node or a region and a client command, as in: via ${regions.names.at(-1) ?? 'n1'} get greeting`,
    );
  regions.requireName(name, cluster.ids);
  await client.run(words, name);
}

function actionOf(verb: string, rest: readonly string[]): Action | undefined {
  if (verb === 'heal' || verb === 'conflict') return { kind: verb };
  const [first] = rest;
  if (verb === 'add') {
    if (rest.length > 1)
      throw new UsageError(
        'add starts a new node and takes only its region. To store a value, type: put KEY VALUE',
      );
    return { kind: verb, region: first };
  }
  if (verb === 'delay') return { kind: verb, ms: parseDelayMs(rest.join(' '), 'the delay') };
  if (first === undefined) return undefined;
  if (verb === 'cut') return { kind: verb, nodes: rest };
  if (verb === 'load') return { kind: verb, rate: rateOf(first) };
  const kind = NODE_ACTIONS.find((one) => one === verb);
  return kind === undefined ? undefined : { kind, node: first };
}

function rateOf(text: string): number {
  if (text === 'off') return 0;
  if (/^\d+$/.test(text) && Number(text) <= LOAD_RATE_MAX) return Number(text);
  throw new UsageError(
    `load takes "off" or up to ${LOAD_RATE_MAX} requests per second. For more, run "kindred bench" in another terminal`,
  );
}

function statusText({ cluster, cuts, regions }: PromptParts): string {
  const hasRegions = regions.names.length > 0;
  const rows = cluster.ids.map((id) => [
    id,
    ...(hasRegions ? [regions.of(id) ?? '-'] : []),
    cluster.hasSlowDisk(id) ? `${cluster.state(id)}, slow disk` : cluster.state(id),
    String(cluster.processId(id) ?? '-'),
  ]);
  const table = plainTable(['node', ...(hasRegions ? ['region'] : []), 'state', 'pid'], rows).trimEnd();
  if (regions.names.length > 1)
    return [table, `a round trip between regions takes ${regions.delayMs}ms`, ...cuts.descriptions].join(
      '\n',
    );
  const sides = cuts.sides().map((side) => side.join(', '));
  return sides.length > 1 ? `${table}\nthe network is cut: ${sides.join(' | ')}` : table;
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\' };

/**
 * Splits a line into words. A quote is special only at the start of a word, so `{"a":1}` keeps its quotes. Double quotes support
 * `\"`, `\\`, `\n`, `\r` and `\t`. A leading `kindred` or `npx kindred` is dropped. Throws UsageError.
 */
export function promptWords(line: string): string[] {
  const command = line.replace(/^\s*(npx\s+)?kindred(\s|$)/, '');
  const words = command.matchAll(/"((?:[^"\\]|\\.)*)"(?!\S)|'([^']*)'(?!\S)|\S+/g);
  return [...words].map(([word, doubleQuoted, singleQuoted]) => {
    if (doubleQuoted !== undefined)
      return doubleQuoted.replace(/\\(.)/g, (pair, name) => escapes[name] ?? pair);
    if (singleQuoted !== undefined) return singleQuoted;
    if (/^["']/.test(word))
      throw new UsageError(
        `the word that starts with ${word} needs a closing ${word[0]} followed by a space or the end of the line. Put single quotes around JSON`,
      );
    return word;
  });
}
