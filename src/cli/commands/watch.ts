/** `kindred watch`: prints what changes, as it changes. */

import { type Command, Option } from 'commander';
import type { GetResponse } from '../../gen/kindred/v1/kv.ts';
import { Key } from '../../gen/kindred/v1/types.ts';
import { WatchRequest, type WatchResponse, WatchServiceDefinition } from '../../gen/kindred/v1/watch.ts';
import type { ClusterClient } from '../client/client.ts';
import { CallFailure } from '../client/failure.ts';
import {
  addKeyOptions,
  encodingOf,
  groupOf,
  type KeyFlags,
  keyOf,
  parseCount,
} from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { Interrupt } from '../interrupt.ts';
import { parseBase64, parseBytes, previewBytes, toBase64Url } from '../output/bytes-text.ts';
import {
  bodyPreview,
  keyJson,
  keyText,
  stateText,
  timestampText,
  versionJson,
} from '../output/response-text.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { lineColumns, type Terminal, UsageError } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';

interface WatchFlags extends KeyFlags {
  readonly prefix?: string;
  readonly includeCurrent?: boolean;
  readonly resume?: string;
  readonly count?: number;
}

/** A node shows a sign of life every 10 s. One that is silent for so long is left. */
const silentMsMax = 30_000;
/** The watch fails when no node has told anything for so long. */
const unreachableMsMax = 60_000;
const retryMs = 500;

/** Adds the command to `program`. */
export function addWatchCommand(program: Command, context: CommandContext): void {
  addKeyOptions(
    program
      .command('watch [key]')
      .description('stream the changes to a key, a prefix or a whole bucket')
      .addHelpText(
        'after',
        '\nThe watch runs until it reaches --count or you press Ctrl-C. You can continue it with --resume.',
      )
      .option('--prefix <prefix>', 'watch the keys that start with this prefix')
      .option('--include-current', 'print the current values before the changes')
      .addOption(new Option('--count <count>', 'stop after this many changes').argParser(parseCount))
      .option('--resume <token>', 'continue from the resume token of an earlier watch of the same keys'),
  ).action(async (keyText: string | undefined, flags: WatchFlags) => {
    await runClientCommand(context, flags, async (client) => {
      const watch = new Watch(client, context.terminal, keyText, flags);
      await watch.run();
      return { exit: CLIENT_EXIT.ok };
    });
  });
}

class Watch {
  readonly #client: ClusterClient;
  readonly #terminal: Terminal;
  readonly #keyText: string | undefined;
  readonly #flags: WatchFlags;
  readonly #request: WatchRequest;
  readonly #stopped = new AbortController();
  #left: number;
  #toldAtMs: number = performance.now();
  #hasBegun = false;

  constructor(client: ClusterClient, terminal: Terminal, keyText: string | undefined, flags: WatchFlags) {
    this.#client = client;
    this.#terminal = terminal;
    this.#keyText = keyText;
    this.#flags = flags;
    this.#left = flags.count ?? Number.POSITIVE_INFINITY;
    this.#request = WatchRequest.create({
      target: targetOf(keyText, flags),
      resumeToken: parseBase64(flags.resume ?? '', '--resume'),
      includeCurrent: flags.includeCurrent ?? false,
    });
  }

  /** Until Ctrl-C, or all changes that were asked for. */
  async run(): Promise<void> {
    const interrupt = new Interrupt();
    interrupt.signal.addEventListener('abort', () => {
      this.#tellHowToGoOn();
      this.#stopped.abort();
    });
    try {
      while (!this.#stopped.signal.aborted) await this.#throughAny();
    } finally {
      interrupt.release();
    }
  }

  /** Watches through one endpoint after the other. Throws CallFailure when none can be reached for long, and when a node refuses. */
  async #throughAny(): Promise<void> {
    let last: CallFailure | undefined;
    for (const endpoint of this.#client.endpoints) {
      if (this.#stopped.signal.aborted) return;
      try {
        await this.#through(endpoint);
      } catch (error) {
        if (!(error instanceof CallFailure) || !mayGoOnElsewhere(error)) throw error;
        last = error;
      }
    }
    if (last === undefined || this.#stopped.signal.aborted) return;
    if (!this.#hasBegun || performance.now() - this.#toldAtMs > unreachableMsMax) throw last;
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }

  async #through(endpoint: string): Promise<void> {
    const ends = { stop: this.#stopped.signal, silentMsMax };
    await this.#client.at(endpoint, false, async (node) => {
      for await (const message of node.stream(WatchServiceDefinition, 'watch', this.#request, ends)) {
        this.#show(message);
        await this.#terminal.outTaken?.();
        this.#toldAtMs = performance.now();
        if (this.#stopped.signal.aborted) return;
      }
    });
  }

  #show(whole: WatchResponse): void {
    this.#hasBegun = true;
    const changes = whole.changes.slice(0, this.#left);
    this.#left -= changes.length;
    // Whoever goes on from the token gets the part that is cut off here again.
    const { resumeToken } = this.#request;
    const message =
      changes.length === whole.changes.length
        ? whole
        : { ...whole, changes, synced: false, completeUntil: undefined, resumeToken };
    if (this.#flags.json === true) this.#terminal.out(`${JSON.stringify(messageJson(message))}\n`);
    else {
      if (message.gap) this.#terminal.err(gapText(this.#flags.includeCurrent === true));
      const length = lineColumns(this.#terminal);
      for (const { key, state } of changes)
        this.#terminal.out(`${this.#nameOf(key)}: ${stateLine(state, length)}\n`);
    }
    this.#request.resumeToken = message.resumeToken;
    if (this.#left === 0) this.#stopped.abort();
  }

  /** With its group, unless --group says it. */
  #nameOf(key: Key = Key.create()): string {
    const { groupKey } = key;
    return this.#flags.group === undefined || groupKey === undefined ? keyText(key) : previewBytes(groupKey);
  }

  #tellHowToGoOn(): void {
    const { resumeToken } = this.#request;
    if (resumeToken.length === 0 || this.#flags.json === true) return;
    const { bucket, group, prefix, base64, hex, includeCurrent } = this.#flags;
    const words = [
      ...(this.#keyText === undefined ? [] : [this.#keyText]),
      ...(prefix === undefined ? [] : ['--prefix', prefix]),
      ...(bucket === 'default' ? [] : ['--bucket', bucket]),
      ...(group === undefined ? [] : ['--group', group]),
      ...(base64 === true ? ['--base64'] : hex === true ? ['--hex'] : []),
      ...(includeCurrent === true ? ['--include-current'] : []),
      '--resume',
      toBase64Url(resumeToken),
    ];
    this.#terminal.err(`\nTo go on from here: ${clusterCommand(this.#flags, 'watch', ...words)}\n`);
  }
}

const noBytes = new Uint8Array(0);

function targetOf(keyText: string | undefined, flags: WatchFlags): WatchRequest['target'] {
  const { bucket, prefix: prefixText } = flags;
  if (keyText !== undefined) {
    if (prefixText !== undefined) throw new UsageError('KEY and --prefix are both given: choose one');
    return { $case: 'key', value: keyOf(keyText, flags) };
  }
  const prefix = parseBytes(prefixText ?? '', encodingOf(flags), '--prefix');
  return { $case: 'range', value: { bucket, group: groupOf(flags), prefix, start: noBytes, end: noBytes } };
}

/** A node that shuts down, has lost the others, or has as many watches as it can take, says nothing about this watch. */
function mayGoOnElsewhere(failure: CallFailure): boolean {
  return failure.isOfThisEndpoint || failure.code === 'UNAVAILABLE' || failure.reason === 'NODE_OVERLOADED';
}

function gapText(isCurrentTold: boolean): string {
  return isCurrentTold
    ? 'gap: changes may be missing here, so all that there is follows\n'
    : 'gap: changes may be missing here\n';
}

/** `"red"`, `(deleted)`, or all siblings: `"red" | "blue"`. */
function stateLine(state: GetResponse | undefined, length: number): string {
  const versions = state?.versions ?? [];
  return versions.length === 0
    ? '(deleted)'
    : versions.map((version) => bodyPreview(version, length)).join(' | ');
}

function messageJson({ changes, gap, synced, completeUntil, resumeToken }: WatchResponse): object {
  return {
    changes: changes.map(({ key, state, replayed }) => ({
      key: key === undefined ? null : keyJson(key),
      state: state === undefined ? 'unknown' : stateText(state.state),
      versions: (state?.versions ?? []).map(versionJson),
      context: toBase64Url(state?.context ?? noBytes),
      ...(state?.revision !== undefined && { revision: state.revision }),
      replayed,
    })),
    gap,
    synced,
    completeUntil: completeUntil === undefined ? null : timestampText(completeUntil),
    resumeToken: toBase64Url(resumeToken),
  };
}
