/** Collects what the checkers of regions need from the disks and the network, and checks `residency` on every disk write. */

import { toHex } from '../../../src/core/bytes.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import type { FrameStream, Network } from '../../../src/env/network.ts';
import { ExchangeRequest, Origin, type ReplicaCall } from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { Violation } from '../../checkers/history.ts';
import type { WanCopy } from '../../checkers/one-wan-copy.ts';
import { residency } from '../../checkers/residency.ts';
import { textOfKey } from '../../workload/key-text.ts';
import type { RegionsPlan } from '../plan/seed-plan.ts';
import { keyPrefix, type SimulatedDisk } from './simulated-disk.ts';

export interface RegionObserverDependencies {
  readonly disks: ReadonlyMap<string, Pick<SimulatedDisk, 'onStored'>>;
  /** See `MapObserver.regionsOf`. */
  readonly regionsOf: (bucket: string) => readonly string[] | undefined;
  readonly nowMs: () => number;
}

const recordHeaderLength = 3;

export class RegionObserver {
  readonly violations: Violation[] = [];
  /** Empty unless the plan counts them. */
  readonly wanCopies: WanCopy[] = [];
  readonly #deps: RegionObserverDependencies;
  readonly #plan: Pick<RegionsPlan, 'ofNodes' | 'countsWanCopies'>;

  constructor(
    dependencies: RegionObserverDependencies,
    plan: Pick<RegionsPlan, 'ofNodes' | 'countsWanCopies'>,
  ) {
    this.#deps = dependencies;
    this.#plan = plan;
    for (const [node, disk] of dependencies.disks) disk.onStored((key) => this.#stored(node, key));
  }

  /** Wraps the network of one process. The wrapper adds no events and changes no frames. */
  watch(node: string, network: Network): Network {
    const { ofNodes, countsWanCopies } = this.#plan;
    if (countsWanCopies !== true) return network;
    return {
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, channel) => {
        const stream = network.dial(address, channel);
        const region = ofNodes[address.host] as string;
        const carriesCalls = channel === 'data' || channel === 'background';
        return carriesCalls && region !== ofNodes[node] ? this.#counting(stream, region) : stream;
      },
    };
  }

  #counting(stream: FrameStream, toRegion: string): FrameStream {
    return {
      send: (frame) => {
        for (const { call } of ExchangeRequest.decode(frame).calls) {
          const sent = writtenRecordOf(call);
          if (sent === undefined) continue;
          const atMs = this.#deps.nowMs();
          this.wanCopies.push({ ...nameOf(sent.key), toRegion, record: toHex(sent.record), atMs });
        }
        return stream.send(frame);
      },
      onFrame: (listener) => stream.onFrame(listener),
      onDrain: (listener) => stream.onDrain(listener),
      onClose: (listener) => stream.onClose(listener),
      close: () => stream.close(),
    };
  }

  #stored(node: string, engineKey: Uint8Array): void {
    const [prefix, targetLength = 0] = engineKey;
    if (prefix !== keyPrefix.record && prefix !== keyPrefix.hint) return;
    const kind = prefix === keyPrefix.record ? 'record' : 'hint';
    const name = nameOf(engineKey.subarray(kind === 'record' ? recordHeaderLength : 2 + targetLength));
    const regions = this.#deps.regionsOf(name.bucket);
    if (regions === undefined) return;
    const region = this.#plan.ofNodes[node] as string;
    this.violations.push(...residency({ ...name, kind, node, region, atMs: this.#deps.nowMs() }, regions));
  }
}

function nameOf(recordKey: Uint8Array): { readonly bucket: string; readonly key: string } {
  const name = splitRecordKey(recordKey);
  return { bucket: name.bucket, key: textOfKey(name) };
}

/** Returns the record that a call carries for a write, as opposed to a repair. */
function writtenRecordOf(
  call: ReplicaCall['call'],
): { readonly key: Uint8Array; readonly record: Uint8Array } | undefined {
  switch (call?.$case) {
    case 'relay':
    case 'keepHint':
      return call.value;
    case 'merge':
      return repairOrigins.has(call.value.origin) ? undefined : call.value;
    default:
      return undefined;
  }
}

const repairOrigins: ReadonlySet<Origin> = new Set([
  Origin.ORIGIN_READ_REPAIR,
  Origin.ORIGIN_RESTORE,
  Origin.ORIGIN_ANTI_ENTROPY,
]);
