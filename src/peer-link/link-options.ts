/** The settings and dependencies of a `PeerLink`. */

import type { HybridClock } from '../core/causality/clocks.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { DialerDependencies, DialerOptions, DialTarget } from './dialer.ts';
import type { WanTrafficOf } from './wan-traffic.ts';

export interface PeerLinkOptions extends DialTarget, Pick<DialerOptions, 'helloTimeoutMs'> {
  /** The channel to connect on. Default `data`. Use `background` for calls that no client waits for. */
  readonly channel?: 'data' | 'background';
  /** The maximum delay before the first attempt to reconnect. Default 100 ms. */
  readonly backoffMsMin?: number;
  /** The maximum delay before subsequent attempts. Default 5 s. A longer delay means fewer attempts but slower recovery. */
  readonly backoffMsMax?: number;
  /** After a rejected handshake, the next attempt is delayed by 50% to 100% of this time. Default 5 s. */
  readonly rejectedRetryMs?: number;
  /**
   * The connection is closed if calls are pending and nothing arrives for this long. Default 5 s. Keepalive pings aren't enough,
   * because they can succeed even if the stream is stuck.
   */
  readonly silentMsMax?: number;
  /** How long a call of a repair or a copy may take while the link makes progress. By default, no call outlasts its timeout. */
  readonly transferMsMax?: number;
  /** The maximum total size of queued calls. Default 16 MiB. Further calls end as `not-sent` with `queue-full`. */
  readonly queueBytesMax?: number;
  /** The maximum number of queued and sent calls. Default 16,384. Further calls end as `not-sent` with `queue-full`. */
  readonly callsInFlightMax?: number;
  /** The target size of a frame. Default 256 KiB. Larger frames would delay the small calls behind them. */
  readonly frameBytesMax?: number;
  /** The maximum size of one call. Default 12 MiB. Must stay below the network's frame limit. */
  readonly callBytesMax?: number;
}

export const linkDefaults: Required<Omit<PeerLinkOptions, keyof DialTarget | 'helloTimeoutMs'>> = {
  channel: 'data',
  backoffMsMin: 100,
  backoffMsMax: 5_000,
  rejectedRetryMs: 5_000,
  silentMsMax: 5_000,
  transferMsMax: 0,
  queueBytesMax: 16 * 1024 * 1024,
  callsInFlightMax: 16_384,
  frameBytesMax: 256 * 1024,
  callBytesMax: 12 * 1024 * 1024,
};

export interface PeerLinkDependencies extends DialerDependencies {
  /** Returns the version of the cluster map that this node uses to route keys. */
  readonly mapVersion: () => number;
  /** Called whenever the peer reports a newer cluster map than this node's. */
  readonly onNewerMap?: (version: number) => void;
  /** Called when a call is queued while no other call is pending. */
  readonly onBusy?: () => void;
  /** Called when either node rejects the other's handshake, once per distinct reason. */
  readonly onRejected?: (reason: string) => void;
  /** Returns the reason to reject the peer's store, if it is outdated or was rolled back. */
  readonly checkStore?: (peer: Hello) => string | undefined;
  /** Holds the fence, which every frame carries. See `start-window.ts`. */
  readonly clock?: Pick<HybridClock, 'fence' | 'raiseFence'>;
  readonly clusterTime?: Pick<ClusterTime, 'peerReached'>;
  readonly wanTrafficOf?: WanTrafficOf;
}
