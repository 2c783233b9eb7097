/**
 * The audit log has one JSON line for each administrative call, the end of each operation, each rejection and, optionally, each write. Lines include the
 * caller's identity but never a value. Writing to it never blocks the node.
 */

import { closeSync, openSync } from 'node:fs';
import { ConfigError } from '../config/config-error.ts';
import { escapeControls } from '../core/control-characters.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import { LogOutput } from '../observe/log-output.ts';
import { withoutSecrets } from './bearer-token.ts';

export type AuditEvent =
  | {
      readonly event: 'administration';
      readonly method: string;
      readonly identity: string;
      readonly request: unknown;
      /** The node or machine that the client named. It may have executed the call, but doesn't log it. */
      readonly addressedTo?: string;
      /** A call that has `started` an operation is followed by an `operation` event. */
      readonly outcome: 'done' | 'started' | 'failed' | 'unknown';
      readonly operation?: string | undefined;
    }
  | {
      readonly event: 'operation';
      readonly operation: string;
      readonly identity: string;
      /** The final state. */
      readonly outcome: string;
      readonly counters: Readonly<Record<string, number>>;
      readonly error: string | undefined;
    }
  | {
      readonly event: 'refused';
      readonly identity: string;
      readonly address: string;
      readonly permission: string;
      readonly problem: string;
    }
  | {
      readonly event: 'write';
      readonly method: string;
      readonly identity: string;
      readonly bucket: string;
      /** Encoded like `key`. */
      readonly group?: string;
      /** Decoded as UTF-8, with invalid bytes replaced. */
      readonly key: string;
      /** The name of the gRPC status code. */
      readonly code: string;
      /** What happened to the data. `replayed` means that an earlier attempt was applied. */
      readonly outcome: 'applied' | 'not-applied' | 'replayed' | 'unknown';
      /** The new revision of a linearizable key. */
      readonly revision?: number;
      /** What a transaction does to the key. */
      readonly verb?: string;
    };

export interface AuditLogOptions {
  readonly path: string;
  readonly node: string;
  readonly writes: boolean;
}

/** The rate limit for logged rejections, which keeps unauthenticated callers from filling the disk. */
const rejectionsPerSecondMax = 100;
/** Writes that fail with these codes are rate-limited like rejections, because a caller can send any number of them. */
const rejectionCodes: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'UNAUTHENTICATED',
]);

/** `LogOutput` drops a line of more than 1 MiB, so a call with a larger request would leave no trace. */
const requestBytesMax = 768 * 1024;
/** The number of characters that are logged of a larger request. */
const excerptLength = 16 * 1024;

export class AuditLog implements BackgroundService {
  /** True if writes are audited. */
  readonly writes: boolean;
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #node: string;
  readonly #fd: number;
  readonly #output: LogOutput;
  #secondMs = Number.NEGATIVE_INFINITY;
  #rejections = 0;
  #isClosed = false;

  /** Throws ConfigError if the file can't be opened. */
  constructor(
    { env, log }: { readonly env: Pick<Env, 'clock' | 'timers'>; readonly log: Logger },
    { path, node, writes }: AuditLogOptions,
  ) {
    this.writes = writes;
    this.#env = env;
    this.#node = node;
    try {
      this.#fd = openSync(path, 'a', 0o600);
    } catch (error) {
      throw new ConfigError([`access.audit_log: the file cannot be opened: ${(error as Error).message}`]);
    }
    const onRecovered = (linesLost: number): void =>
      log.error({ linesLost }, 'the audit log was temporarily unwritable, and some lines were lost');
    this.#output = new LogOutput({ timers: env.timers, onRecovered }, this.#fd);
  }

  record(event: AuditEvent): void {
    const isRejection =
      event.event === 'refused' || (event.event === 'write' && rejectionCodes.has(event.code));
    if (isRejection && !this.#hasRoomForRejection()) return;
    this.#write(event.event === 'administration' ? { ...event, request: loggable(event.request) } : event);
  }

  /** Flushes and closes the file. */
  stop(): void {
    // A second `closeSync` could close another file that has reused the descriptor.
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#output.finish();
    closeSync(this.#fd);
  }

  #hasRoomForRejection(): boolean {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs - this.#secondMs >= 1_000) {
      const left = this.#rejections - rejectionsPerSecondMax;
      if (left > 0) this.#write({ event: 'refused', leftOut: left });
      this.#secondMs = nowMs;
      this.#rejections = 0;
    }
    return ++this.#rejections <= rejectionsPerSecondMax;
  }

  #write(event: object): void {
    const time = new Date(this.#env.clock.wallMicros() / 1000).toISOString();
    this.#output.write(`${escapeControls(JSON.stringify({ time, node: this.#node, ...event }))}\n`);
  }
}

/** Removes a token that was passed by mistake. A huge request becomes the start of its JSON. */
function loggable(request: unknown): unknown {
  const text = escapeControls(withoutSecrets(JSON.stringify(request)));
  return Buffer.byteLength(text) > requestBytesMax ? `${text.slice(0, excerptLength)}...` : JSON.parse(text);
}
