/**
 * Collects what the checkers of regions need from the disks and the network, and checks `residency` on every disk write.
 *
 * `relay-keeps-map`: a relay never accepts a write that was placed under an older map than its own. It would pass the record on under
 * the newer map, past the fence that membership changes rely on. Anti-entropy almost always hides the effect from clients.
 */

import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import type { FrameStream, Network, PeerChannel } from '../../../src/env/network.ts';
import {
  ExchangeRequest,
  ExchangeResponse,
  Origin,
  type ReplicaCall,
} from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { Violation } from '../../checkers/history.ts';
import type { SentRecord, WanCopy } from '../../checkers/one-wan-copy.ts';
import { residency } from '../../checkers/residency.ts';
import { toHex } from '../../support/hex.ts';
import { textOfKey } from '../../workload/key-text.ts';
import type { RegionsPlan } from '../plan/seed-plan.ts';
import { keyPrefix, type SimulatedDisk } from './simulated-disk.ts';

export interface RegionObserverDependencies {
  readonly disks: ReadonlyMap<string, Pick<SimulatedDisk, 'onStored'>>;
  /** See `MapObserver.regionsOf`. */
  readonly regionsOf: (bucket: string) => readonly string[] | undefined;
  readonly newestMap: () => number;
  /** Returns the version of the map that the node is using. */
  readonly mapOf: (node: string) => number;
  readonly nowMs: () => number;
}

const recordHeaderLength = 3;

export class RegionObserver {
  readonly violations: Violation[] = [];
  /** Empty unless the plan counts them. */
  readonly wanCopies: WanCopy[] = [];
  /** The records that a replica has reported as outranked. Empty unless the plan counts copies. */
  readonly outranked: SentRecord[] = [];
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
    const carriesCalls = (channel: PeerChannel): boolean => channel === 'data' || channel === 'background';
    return {
      listen: (address, accept) =>
        network.listen(address, (channel, stream) =>
          accept(channel, carriesCalls(channel) ? this.#fenced(node, this.#ranked(stream)) : stream),
        ),
      dial: (address, channel) => {
        const stream = network.dial(address, channel);
        const region = ofNodes[address.host] as string;
        const isCounted = countsWanCopies === true && carriesCalls(channel) && region !== ofNodes[node];
        return isCounted ? tapped(stream, (frame) => this.#count(frame, region)) : stream;
      },
    };
  }

  #count(frame: Uint8Array, toRegion: string): void {
    for (const { call } of ExchangeRequest.decode(frame).calls) {
      const sent = writtenRecordOf(call);
      if (sent === undefined) continue;
      this.wanCopies.push({
        ...nameOf(sent.key),
        toRegion,
        record: toHex(sent.record),
        atMs: this.#deps.nowMs(),
      });
    }
  }

  #ranked(stream: FrameStream): FrameStream {
    if (this.#plan.countsWanCopies !== true) return stream;
    const records = new Map<number, SentRecord>();
    const received = (frame: Uint8Array): void => {
      for (const { id, call } of ExchangeRequest.decode(frame).calls) {
        const written = writtenRecordOf(call);
        if (written !== undefined) records.set(id, { ...nameOf(written.key), record: toHex(written.record) });
      }
    };
    const sent = (frame: Uint8Array): void => {
      for (const { id, reply } of ExchangeResponse.decode(frame).replies) {
        const record = records.get(id);
        records.delete(id);
        const isOutranked =
          (reply?.$case === 'merged' && reply.value.outranked === true) ||
          (reply?.$case === 'relayed' && reply.value.replicas.some(({ outranked }) => outranked));
        if (record !== undefined && isOutranked) this.outranked.push(record);
      }
    };
    return tapped(stream, sent, received);
  }

  #fenced(node: string, stream: FrameStream): FrameStream {
    const { newestMap, mapOf, nowMs } = this.#deps;
    /** The calls that arrived under an older map than the node's, by ID. */
    const outdated = new Map<number, Violation>();
    const received = (frame: Uint8Array): void => {
      if (newestMap() === 1) return;
      const { calls, layoutVersion: mapVersion } = ExchangeRequest.decode(frame);
      for (const { id, call } of mapVersion < newestMap() ? calls : []) {
        if (call?.$case !== 'relay' || mapVersion >= mapOf(node)) continue;
        const message = `${node} relayed a write from map ${mapVersion} under map ${mapOf(node)}`;
        outdated.set(id, {
          checker: 'relay-keeps-map',
          message,
          ...nameOf(call.value.key),
          attempts: [],
          atMs: nowMs(),
        });
      }
    };
    const sent = (frame: Uint8Array): void => {
      for (const { id, reply } of outdated.size > 0 ? ExchangeResponse.decode(frame).replies : []) {
        const violation = outdated.get(id);
        if (violation !== undefined && reply?.$case === 'relayed') this.violations.push(violation);
        outdated.delete(id);
      }
    };
    return tapped(stream, sent, received);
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

/** Shows each frame to a listener before it is sent or received. */
function tapped(
  stream: FrameStream,
  sent: (frame: Uint8Array) => void,
  received?: (frame: Uint8Array) => void,
): FrameStream {
  return {
    send: (frame) => {
      sent(frame);
      return stream.send(frame);
    },
    onFrame: (listener) =>
      stream.onFrame((frame) => {
        received?.(frame);
        listener(frame);
      }),
    onDrain: (listener) => stream.onDrain(listener),
    onClose: (listener) => stream.onClose(listener),
    close: () => stream.close(),
  };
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
