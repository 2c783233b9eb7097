/**
 * `kindred resolve` writes the chosen value with a context that covers exactly the siblings shown to the user. A concurrent write
 * is never lost: it remains as a sibling, and the command reports it.
 */

import { createInterface } from 'node:readline/promises';
import { type Command, Option } from 'commander';
import { escapeControls } from '../../core/control-characters.ts';
import {
  draftMerge,
  lossesOf,
  lostAttributes,
  mergeProblem,
  type TextSibling,
  textToStore,
} from '../../core/merge/sibling-merge.ts';
import {
  conflictDocument,
  hasConflictMarkers,
  looksBinary,
  unionOfLines,
} from '../../core/merge/text-merge.ts';
import {
  GetRequest,
  KeyValueServiceDefinition,
  PutRequest,
  type PutResponse,
} from '../../gen/kindred/v1/kv.ts';
import { type Key, ReadOptions, Value, type Version } from '../../gen/kindred/v1/types.ts';
import { asFailure, CallFailure } from '../../toolkit/client/failure.ts';
import {
  addWriteOptions,
  causalityOf,
  keyOf,
  parseCount,
  type WriteFlags,
  writeOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { decodeText, toBase64Url } from '../../toolkit/output/bytes-text.ts';
import {
  bodyPreview,
  dataOf,
  dotJson,
  dotsOf,
  keyJson,
  ReplicaNames,
  stateText,
  timestampText,
  versionJson,
  writeReportJson,
} from '../../toolkit/output/response-text.ts';
import { keyCommand } from '../../toolkit/output/suggested-command.ts';
import { siblingTable } from '../../toolkit/output/table.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { editedText } from '../editor.ts';
import { largestOf, latestOf, oldestFirst } from '../merge-versions.ts';

type PickRule = 'latest' | 'largest' | 'union';

interface ResolveFlags extends WriteFlags {
  readonly pick?: PickRule;
  readonly choose?: number;
  readonly merge?: boolean;
  readonly edit?: boolean;
  readonly allowEmpty?: boolean;
}

type ResolveRun = CommandRun<ResolveFlags>;

type Choice =
  | { readonly kind: 'value'; readonly value: Value }
  | { readonly kind: 'deletion' }
  /** The siblings stay unchanged. */
  | { readonly kind: 'none' };

export function addResolveCommand(program: Command, context: CommandContext): void {
  addWriteOptions(
    program
      .command('resolve <key>')
      .description('resolve the siblings of a key into one value')
      .addHelpText(
        'after',
        '\nBy default, the command shows the siblings side by side and asks you to choose one. Choosing a\n' +
          'deletion deletes the key, but "--pick latest" chooses a deletion only if there is no other sibling.\n' +
          'If another client writes the key in the meantime, that write is kept and the command tells you.\n\n' +
          '--merge combines JSON objects field by field, JSON arrays by union, and other text by line. If a\n' +
          'field has different values, nothing is stored. Add --edit to choose between them in the draft.\n\n' +
          'With --edit, nothing is stored if the result is empty or still contains a marker line. The command\n' +
          'then tells you where it saved your text.',
      ),
  )
    .addOption(
      new Option(
        '--pick <rule>',
        'resolve without a prompt, using the latest timestamp, the largest value, or the union of all lines',
      )
        .choices(['latest', 'largest', 'union'])
        .conflicts(['choose', 'edit']),
    )
    .addOption(
      new Option('--choose <number>', 'resolve without a prompt, using the sibling with this number')
        .argParser(parseCount)
        .conflicts('edit'),
    )
    .addOption(
      new Option(
        '--merge',
        'combine the fields and array items of JSON siblings, or the lines of other text',
      ).conflicts(['pick', 'choose']),
    )
    .option('--edit', 'merge the siblings in $VISUAL or $EDITOR')
    .option('--allow-empty', 'store the result of --edit even if it is empty')
    .action(clientAction(context, resolveKey));
}

async function resolveKey(run: ResolveRun, keyText: string): Promise<number> {
  const { client, flags } = run;
  run.key = keyText;
  if (flags.context !== undefined)
    throw new UsageError(
      'resolve does not accept --context, because it uses the context of the siblings that it reads. Use put instead',
    );
  const options = { ...writeOptionsOf(flags), retry: flags.requestId !== undefined };
  const key = keyOf(keyText, flags);
  const before = await client.query(KeyValueServiceDefinition, 'get', GetRequest.create({ key }));
  const state = stateText(before.state);
  const unresolved = { key: keyJson(key), resolved: false, state };
  if (state !== 'conflict') {
    const why =
      state === 'found' ? 'nothing to resolve: the key has one version' : 'absent: nothing to resolve';
    run.print(unresolved, () => run.note(why));
    return state === 'found' ? CLIENT_EXIT.ok : CLIENT_EXIT.absent;
  }
  const choice = await choose(run, keyText, before.versions);
  const context = toBase64Url(before.context);
  if (choice.kind === 'none') {
    run.print({ ...unresolved, versions: before.versions.map(versionJson), context }, () =>
      run.note(
        flags.merge === true
          ? 'nothing was changed'
          : 'nothing was changed: resolve the key with --merge, --pick latest|largest|union, --choose NUMBER or --edit',
      ),
    );
    return CLIENT_EXIT.conflict;
  }
  run.beginWrite(options);
  const causality = causalityOf({ context });
  const request = PutRequest.create({
    key,
    value: choice.kind === 'value' ? choice.value : undefined,
    causality,
    expiry: latestExpiry(before.versions),
    inheritsExpiry: true,
    options,
  });
  const deleted = choice.kind === 'deletion';
  const written = deleted
    ? await client.mutate(KeyValueServiceDefinition, 'delete', { key, causality, options })
    : await client.mutate(KeyValueServiceDefinition, 'put', request);
  return reportOutcome(run, keyText, { key, written, deleted, superseded: before.versions.length });
}

/**
 * Returns the latest expiration time of the siblings. It applies if they are deleted or expire before the write arrives, or if the
 * node's release ignores `inherits_expiry`.
 */
function latestExpiry(versions: readonly Version[]): PutRequest['expiry'] {
  const times = versions.filter(({ body }) => body?.$case === 'value').map(({ expireTime }) => expireTime);
  const latest = times.every((time) => time !== undefined)
    ? times.toSorted((a, b) => a.seconds - b.seconds || a.nanos - b.nanos).at(-1)
    : undefined;
  return latest === undefined ? { $case: 'keepExpiry', value: true } : { $case: 'expireTime', value: latest };
}

/** The fields that put and delete responses share. */
type Written = Pick<PutResponse, 'context' | 'dot' | 'report'>;

/** Reads the key again, to detect writes that were concurrent with the resolution. */
async function reportOutcome(
  { client, flags, terminal, requestId }: ResolveRun,
  keyText: string,
  done: { key: Key; written: Written; deleted: boolean; superseded: number },
): Promise<number> {
  const { key, written, deleted, superseded } = done;
  const request = GetRequest.create({ key, options: ReadOptions.create({ minContext: written.context }) });
  let raced: readonly Version[] | undefined;
  const after = await client.query(KeyValueServiceDefinition, 'get', request).catch(asFailure);
  if (after instanceof CallFailure)
    terminal.err(
      `the ${deleted ? 'deletion' : 'value'} was stored, but the check for concurrent writes failed: ${after.message}\n`,
    );
  else raced = stateText(after.state) === 'conflict' ? after.versions : [];
  const conflict = raced !== undefined && raced.length > 0;
  if (flags.json === true) {
    const response = {
      key: keyJson(key),
      resolved: !conflict,
      state: raced === undefined ? 'unknown' : conflict ? 'conflict' : deleted ? 'absent' : 'found',
      superseded,
      dot: dotJson(written.dot),
      context: toBase64Url(written.context),
      requestId,
      versions: raced?.map(versionJson) ?? [],
      report: writeReportJson(written.report),
    };
    terminal.out(`${JSON.stringify(response)}\n`);
  } else if (conflict && raced !== undefined) {
    terminal.out(siblingTable(raced, terminal));
    terminal.err(
      `your ${deleted ? 'deletion' : 'value'} was stored, but another client wrote the key concurrently. Nothing was lost, and the key has ${raced.length} siblings. ` +
        `Resolve again: ${keyCommand('resolve', keyText, flags)}\n`,
    );
  } else {
    terminal.out(`${toBase64Url(written.context)}\n`);
    terminal.err(
      deleted
        ? `resolved: replaced ${superseded} siblings with a deletion\n`
        : `resolved: merged ${superseded} siblings into one version\n`,
    );
  }
  return conflict ? CLIENT_EXIT.conflict : CLIENT_EXIT.ok;
}

async function choose(run: ResolveRun, keyText: string, versions: readonly Version[]): Promise<Choice> {
  const { flags, terminal } = run;
  if (flags.pick !== undefined) return pick(flags.pick, versions);
  if (flags.choose !== undefined) return chosen(versions, flags.choose);
  if (flags.merge === true) return merge(run, versions, flags.edit === true ? 'always' : 'never');
  if (flags.edit === true) return edit(run, versions);
  if (flags.json === true) return { kind: 'none' };
  terminal.out(siblingTable(versions, terminal));
  if (terminal.stdin.isTTY !== true) return { kind: 'none' };
  return ask(run, keyText, versions);
}

function pick(rule: PickRule, versions: readonly Version[]): Choice {
  switch (rule) {
    case 'latest':
      return valueOfVersion(latestOf(versions));
    case 'largest':
      return valueOfVersion(largestOf(versions));
    case 'union': {
      if (versions.every((version) => dataOf(version) === undefined)) return { kind: 'deletion' };
      const ordered = oldestFirst(versions);
      return merged(unionOfLines(textsOf(ordered)), ordered);
    }
  }
}

function chosen(versions: readonly Version[], number: number): Choice {
  const version = versions[number - 1];
  if (version === undefined) {
    throw new UsageError(
      `there is no sibling [${number}]: the key currently has ${versions.length} siblings`,
    );
  }
  return valueOfVersion(version);
}

function valueOfVersion(version: Version): Choice {
  if (version.body?.$case === 'merged') {
    throw new UsageError(
      'this sibling is a CRDT and cannot be written with put: delete the key, then recreate it with update or put',
    );
  }
  if (version.body?.$case !== 'value') return { kind: 'deletion' };
  return { kind: 'value', value: version.body.value };
}

/** Builds a value from merged text, with the content type and metadata of the latest version. */
function merged(text: string, versions: readonly Version[]): Extract<Choice, { kind: 'value' }> {
  const { body } = latestOf(versions);
  const template = body?.$case === 'value' ? body.value : Value.create();
  return { kind: 'value', value: { ...template, data: new TextEncoder().encode(text) } };
}

const notText =
  'cannot merge, because a sibling is not text: use --pick latest|largest, --choose, or put with --file';

function textsOf(versions: readonly Version[]): string[] {
  return versions.map((version) => {
    const text = decodeText(dataOf(version) ?? new Uint8Array());
    if (text === undefined) throw new UsageError(notText);
    return text;
  });
}

async function ask(run: ResolveRun, keyText: string, versions: readonly Version[]): Promise<Choice> {
  const { terminal } = run;
  const lines = createInterface({
    input: terminal.stdin,
    output: process.stderr,
    terminal: terminal.errIsTerminal,
  });
  try {
    for (;;) {
      const response = await lines.question(
        `Choose a sibling for ${keyText} (1-${versions.length}), m to merge, e to edit, u for the union of lines, or q to quit: `,
      );
      const word = response.trim().toLowerCase();
      if (word === 'q' || word === '') return { kind: 'none' };
      if (word === 'm') return merge(run, versions, 'on-conflict');
      if (word === 'e') return edit(run, versions);
      if (word === 'u') return pick('union', versions);
      const version = versions[Number(word) - 1];
      if (/^\d+$/.test(word) && version !== undefined) {
        terminal.err(`using ${bodyPreview(version, 60)}\n`);
        return valueOfVersion(version);
      }
    }
  } catch (error) {
    // The user pressed Ctrl-C or Ctrl-D at the prompt.
    if (!(error instanceof Error) || error.name !== 'AbortError') throw error;
    terminal.err('\n');
    return { kind: 'none' };
  } finally {
    lines.close();
  }
}

function merge(
  run: ResolveRun,
  versions: readonly Version[],
  editing: 'always' | 'on-conflict' | 'never',
): Choice {
  const { terminal, flags } = run;
  const texts = textsOf(versions);
  if (texts.some(looksBinary)) throw new UsageError(notText);
  const siblings = oldestFirst(versions).flatMap((version): TextSibling[] => {
    const choice = valueOfVersion(version);
    if (choice.kind !== 'value') return [];
    const index = versions.indexOf(version);
    return [{ number: index + 1, text: texts[index] as string, contentType: choice.value.contentType }];
  });
  if (siblings.length === 0) return { kind: 'deletion' };
  const { text: draft, conflicts } = draftMerge(siblings);
  if (conflicts.length > 0 && editing === 'never') {
    const names = shortList(conflicts.map(({ name }) => name));
    terminal.err(`the siblings disagree on ${names}: use --merge --edit to decide\n`);
    return { kind: 'none' };
  }
  const text =
    conflicts.length > 0 || editing === 'always'
      ? editedText(terminal, draft, flags.allowEmpty === true, (edited) =>
          edited.trim() === '' ? undefined : mergeProblem(edited, siblings),
        )
      : draft;
  if (text === undefined) return { kind: 'none' };
  const result = merged(textToStore(text, siblings), versions);
  for (const [index, { body }] of versions.entries()) {
    if (body?.$case === 'value') {
      const lost = [...lossesOf(texts[index] as string, text), ...lostAttributes(body.value, result.value)];
      if (lost.length > 0) terminal.err(`sibling [${index + 1}] loses ${shortList(lost)}\n`);
    } else {
      terminal.err(`sibling [${index + 1}] is a deletion, which the merge undoes\n`);
    }
  }
  return result;
}

function shortList(parts: readonly string[]): string {
  const shown = parts.slice(0, 10).map((part) => escapeControls(part.replace(/^(.{80}).+/su, '$1…')));
  return shown.join(', ') + (parts.length > shown.length ? ` and ${parts.length - shown.length} more` : '');
}

function edit({ terminal, flags }: ResolveRun, versions: readonly Version[]): Choice {
  const names = new ReplicaNames(dotsOf(versions));
  const texts = textsOf(versions);
  const document = conflictDocument(
    texts,
    versions.map((version) =>
      [names.dot(version.dot), version.writtenAt === undefined ? '' : timestampText(version.writtenAt)].join(
        ' ',
      ),
    ),
  );
  const text = editedText(terminal, document, flags.allowEmpty === true, (edited) =>
    hasConflictMarkers(edited, texts)
      ? 'the result still contains the conflict markers <<<<<<< or >>>>>>>'
      : undefined,
  );
  return text === undefined ? { kind: 'none' } : merged(text, versions);
}
