/**
 * `exchange-ends-durable`: when a peer confirms the end of an anti-entropy exchange, everything that it wrote before the request
 * arrived would survive a power failure. Tombstone collection and membership changes rely on that confirmation. A power failure
 * rarely hits the short window before the next fsync, so the other checkers would miss an early confirmation.
 *
 * The request and the reply are both observed in the peer's process. Its disk can't be wiped or restored while it runs, so no
 * fault needs an exception. Writes that were still queued in memory when the request arrived are not checked.
 */

import type { FrameStream, Network } from '../../../src/env/network.ts';
import { ExchangeRequest, ExchangeResponse } from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { Violation } from '../../checkers/history.ts';
import type { SimulatedDisk } from './simulated-disk.ts';

type ObservedDisk = Pick<SimulatedDisk, 'appliedBatches' | 'unsyncedBatches'>;

export class ExchangeObserver {
  readonly violations: Violation[] = [];
  readonly #nowMs: () => number;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Wraps the network of one process. The wrapper adds no events and changes no frames, so the run stays the same. */
  watch(node: string, disk: ObservedDisk, network: Network): Network {
    return {
      dial: (address, channel) => network.dial(address, channel),
      listen: (address, accept) =>
        network.listen(address, (channel, stream) =>
          accept(channel, channel === 'background' ? this.#watchStream(node, disk, stream) : stream),
        ),
    };
  }

  #watchStream(node: string, disk: ObservedDisk, stream: FrameStream): FrameStream {
    /** The number of batches that must be durable before each pending call succeeds, by call ID. */
    const required = new Map<number, number>();
    return {
      onFrame: (listener) =>
        stream.onFrame((frame) => {
          // A fully synced disk already meets the guarantee, so most frames don't need to be decoded.
          if (disk.unsyncedBatches > 0) {
            for (const { id, call } of ExchangeRequest.decode(frame).calls)
              if (call?.$case === 'endComparison') required.set(id, disk.appliedBatches);
          }
          listener(frame);
        }),
      send: (frame) => {
        if (required.size > 0) {
          for (const { id, reply } of ExchangeResponse.decode(frame).replies) {
            if (reply?.$case === 'comparisonEnded') this.#confirmed(node, disk, required.get(id) ?? 0);
            required.delete(id);
          }
        }
        return stream.send(frame);
      },
      onDrain: (listener) => stream.onDrain(listener),
      onClose: (listener) => stream.onClose(listener),
      close: () => stream.close(),
    };
  }

  #confirmed(node: string, disk: ObservedDisk, requiredBatches: number): void {
    // Batches become durable in the order in which they were applied.
    const atRisk = requiredBatches - (disk.appliedBatches - disk.unsyncedBatches);
    if (atRisk <= 0) return;
    this.violations.push({
      checker: 'exchange-ends-durable',
      message: `${node} confirmed the end of an anti-entropy exchange, but a power failure could undo ${atRisk} of the batches that it wrote before the request arrived`,
      bucket: '',
      key: '',
      attempts: [],
      atMs: this.#nowMs(),
    });
  }
}
