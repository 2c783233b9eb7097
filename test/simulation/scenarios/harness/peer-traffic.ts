/** Records the calls between simulated nodes, and delays those that a scenario selects. */

import type { Network, PeerChannel } from '../../../../src/env/network.ts';
import { ExchangeRequest } from '../../../../src/gen/kindred/peer/v1/peer.ts';
import type { CallBody } from '../../../../src/peer-link/peer-calls.ts';

interface Path {
  readonly from: string;
  readonly to: string;
  readonly channel: PeerChannel;
}

export interface PeerCall extends Path {
  readonly call: CallBody;
  readonly mapVersion: number;
}

export interface HeldCalls {
  /** Returns true once a call has been delayed. */
  hasCaught(): boolean;
  /** Sends the delayed calls, and delays no more. */
  release(): void;
}

export class PeerTraffic {
  /** All calls, including delayed ones, in the order in which the nodes made them. */
  readonly calls: PeerCall[] = [];
  /** The connections that have closed, such as `n1>n2 control`. */
  readonly closed: string[] = [];
  /** New connections on these channels close immediately. */
  readonly blockedChannels: Set<PeerChannel> = new Set();
  /** New connections to these hosts close immediately. */
  readonly blockedHosts: Set<string> = new Set();
  /** New connections from these nodes close immediately. */
  readonly blockedCallers: Set<string> = new Set();
  /** Nodes behind an MTU black hole. A data stream to or from one of them stalls at its first large frame. */
  readonly blackHoles: Set<string> = new Set();
  readonly #holds = new Set<{
    readonly matches: (call: PeerCall) => boolean;
    readonly sends: (() => void)[];
  }>();

  /** An acceptor's batch is delayed as a whole if one of its steps matches. */
  hold(matches: (call: PeerCall) => boolean): HeldCalls {
    const hold = { matches, sends: [] as (() => void)[] };
    this.#holds.add(hold);
    return {
      hasCaught: () => hold.sends.length > 0,
      release: () => {
        this.#holds.delete(hold);
        for (const send of hold.sends) send();
      },
    };
  }

  intercept(from: string, network: Network): Network {
    return {
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, channel) => {
        const stream = network.dial(address, channel);
        const deliver = stream.send.bind(stream);
        let isStalled = false;
        const send = (frame: Uint8Array): boolean => {
          isStalled ||=
            frame.length > 3_000 && (this.blackHoles.has(from) || this.blackHoles.has(address.host));
          return isStalled || deliver(frame);
        };
        stream.onClose(() => this.closed.push(`${from}>${address.host} ${channel}`));
        const isBlocked = this.blockedHosts.has(address.host) || this.blockedCallers.has(from);
        if (isBlocked || this.blockedChannels.has(channel)) stream.close();
        if (channel === 'data' || channel === 'background')
          stream.send = (frame) => this.#send(frame, { from, to: address.host, channel }, send);
        return stream;
      },
    };
  }

  /** A frame carries a batch of calls, so a delayed call moves to a frame of its own. */
  #send(frame: Uint8Array, path: Path, send: (frame: Uint8Array) => boolean): boolean {
    const request = ExchangeRequest.decode(frame);
    const sendOnly = (calls: ExchangeRequest['calls']) =>
      send(ExchangeRequest.encode({ ...request, calls }).finish());
    const passing = request.calls.filter((envelope) => {
      if (envelope.call === undefined) return true;
      const call = { ...path, call: envelope.call, mapVersion: request.layoutVersion };
      this.calls.push(call);
      const hold = [...this.#holds].find(({ matches }) => [call, ...stepsOf(call)].some(matches));
      hold?.sends.push(() => sendOnly([envelope]));
      return hold === undefined;
    });
    if (passing.length === request.calls.length) return send(frame);
    return passing.length === 0 || sendOnly(passing);
  }
}

function stepsOf(batch: PeerCall): PeerCall[] {
  const steps = batch.call.$case === 'askOwner' ? batch.call.value.steps : [];
  return steps.map((value) => ({ ...batch, call: { $case: 'askOwner', value } }));
}
