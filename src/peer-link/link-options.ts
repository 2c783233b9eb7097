/** The settings of a `PeerLink`, and their defaults. */

import type { DialerOptions, DialTarget } from './dialer.ts';

/** The destination of a link, its time limits, and its maximum sizes. */
export interface PeerLinkOptions extends DialTarget, Pick<DialerOptions, 'helloTimeoutMs'> {
  /** Default `data`. `background`: for calls that no client waits for. */
  readonly channel?: 'data' | 'background';
  /** Longest wait before the first reconnection. Default 100 ms. */
  readonly backoffMsMin?: number;
  /**
   * Longest wait before later reconnections. Default 5 s. A longer wait costs time after a peer returns, and a shorter one causes
   * more attempts.
   */
  readonly backoffMsMax?: number;
  /** After a refused greeting, the next attempt comes within half to all of this time. Default 5 s. */
  readonly rejectedRetryMs?: number;
  /**
   * If calls wait and nothing has arrived for this long, the connection is given up. Default 5 s. Keepalive pings show that the
   * connection lives, but not that this stream does.
   */
  readonly silentMsMax?: number;
  /**
   * The maximum size of calls that wait for the stream. Default 16 MiB. Above that, calls end as `not-sent` with `queue-full`.
   */
  readonly queueBytesMax?: number;
  /**
   * The most calls that are queued or wait for their reply. Default 16,384. Above that, calls end as `not-sent` with
   * `queue-full`.
   */
  readonly callsInFlightMax?: number;
  /** A frame ends when it reaches this size. Default 256 KiB. Larger frames would delay small calls behind them. */
  readonly frameBytesMax?: number;
  /** Largest single call. Default 12 MiB; must stay below the network's largest frame. */
  readonly callBytesMax?: number;
  /** How late a time-out may be noticed. Default 10 ms. */
  readonly deadlineStepMs?: number;
}

export const linkDefaults: Required<Omit<PeerLinkOptions, keyof DialTarget | 'helloTimeoutMs'>> = {
  channel: 'data',
  backoffMsMin: 100,
  backoffMsMax: 5_000,
  rejectedRetryMs: 5_000,
  silentMsMax: 5_000,
  queueBytesMax: 16 * 1024 * 1024,
  callsInFlightMax: 16_384,
  frameBytesMax: 256 * 1024,
  callBytesMax: 12 * 1024 * 1024,
  deadlineStepMs: 10,
};
