/** Shared fixtures for tests of networks, links and servers. */

import { afterEach, beforeEach } from 'vitest';
import type { Env } from '../../../src/env/env.ts';
import type { FrameStream, Listener, Network, PeerChannel } from '../../../src/env/network.ts';
import { Hello } from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../../../src/peer-link/call-outcome.ts';
import type { PeerLinkDependencies, PeerLinkOptions } from '../../../src/peer-link/link-options.ts';
import type { CallBody, ReplyBody } from '../../../src/peer-link/peer-calls.ts';
import { PeerLink } from '../../../src/peer-link/peer-link.ts';
import { PeerServer } from '../../../src/peer-link/peer-server.ts';
import type {
  CallContext,
  PeerCallHandlers,
  PeerServerDependencies,
  PeerServerOptions,
  ServedLayout,
} from '../../../src/peer-link/served-calls.ts';

export interface NetworkHarness {
  readonly env: Env;
  readonly network: Network;
  /** Returns a route to the listener at `port` whose connections the test can break. */
  route(port: number): Promise<Route>;
  /** Advances time until the condition holds, or throws on timeout. */
  until(condition: () => boolean, what: string): Promise<void>;
  close(): Promise<void>;
}

export interface Route {
  readonly address: Address;
  /** Breaks all current connections, as if the remote process had died. */
  cut(): void;
}

export type Address = { readonly host: string; readonly port: number };

export const anywhere: Address = { host: '127.0.0.1', port: 0 };

/** Returns a layout that stays at one map version. */
export function layoutAt(number: number): ServedLayout {
  return { serving: number, newest: number, reached: () => new Promise(() => {}) };
}

/** Provides a network for each test, and closes its links afterward. */
export interface NetworkBed {
  /** The harness of the current test. */
  readonly harness: NetworkHarness;
  listen(
    accept: (channel: PeerChannel, stream: FrameStream) => void,
    address?: Address,
  ): Promise<{ listener: Listener; route: Route }>;
  serve(
    replica: Replica,
    dependencies?: Partial<PeerServerDependencies>,
    options?: PeerServerOptions,
    address?: Address,
  ): Promise<{ server: PeerServer; listener: Listener; route: Route }>;
  link(
    address: Address,
    dependencies?: Partial<PeerLinkDependencies>,
    options?: Partial<PeerLinkOptions>,
  ): PeerLink;
}

export function networkBed(open: () => Promise<NetworkHarness>): NetworkBed {
  let opened: NetworkHarness;
  const links: PeerLink[] = [];
  const harness: NetworkHarness = {
    get env() {
      return opened.env;
    },
    get network() {
      return opened.network;
    },
    route: (port) => opened.route(port),
    until: (condition, what) => opened.until(condition, what),
    close: () => opened.close(),
  };

  beforeEach(async () => {
    opened = await open();
  });
  afterEach(async () => {
    for (const link of links.splice(0)) link.close();
    await opened.close();
  });

  async function listen(
    accept: (channel: PeerChannel, stream: FrameStream) => void,
    address: Address = anywhere,
  ): Promise<{ listener: Listener; route: Route }> {
    const listener = await harness.network.listen(address, accept);
    return { listener, route: await harness.route(listener.port) };
  }

  async function serve(
    replica: Replica,
    dependencies: Partial<PeerServerDependencies> = {},
    options: PeerServerOptions = {},
    address: Address = anywhere,
  ): Promise<{ server: PeerServer; listener: Listener; route: Route }> {
    const server = new PeerServer(
      {
        env: harness.env,
        handlers: replica.handlers,
        hello: () => helloOf('n2'),
        isMember: (node) => node === 'n1' || node === 'n2',
        layout: layoutAt(1),
        ...dependencies,
      },
      options,
    );
    return { server, ...(await listen((_channel, stream) => server.accept(stream), address)) };
  }

  function link(
    address: Address,
    dependencies: Partial<PeerLinkDependencies> = {},
    options: Partial<PeerLinkOptions> = {},
  ): PeerLink {
    const made = new PeerLink(
      {
        network: harness.network,
        env: harness.env,
        hello: () => helloOf('n1'),
        mapVersion: () => 1,
        ...dependencies,
      },
      { peer: 'n2', address, ...options },
    );
    links.push(made);
    made.start();
    return made;
  }

  return { harness, listen, serve, link };
}

export function helloOf(nodeId: string, change: Partial<Hello> = {}): Hello {
  return Hello.fromPartial({
    protocolVersion: 1,
    clusterId: 'test',
    nodeId,
    replicaId: 42,
    configuration: '{"members":[{"host":"a","id":"n1"},{"host":"b","id":"n2"}],"replication":3}',
    softwareVersion: '0.9.0',
    generation: 1,
    ...change,
  });
}

/** A fake replica that records its calls. A read returns its key, and a merge returns `changed`. */
export class Replica {
  readonly asked: CallBody[] = [];
  readonly contexts: CallContext[] = [];
  /** The reply callbacks of calls that arrived while `answering` was false. */
  readonly responses: ((reply: ReplyBody) => void)[] = [];
  responding = true;
  readonly handlers: PeerCallHandlers = {
    read: (value, context) =>
      this.#take({ $case: 'read', value }, context, {
        $case: 'stored',
        value: { record: value.key.slice(), digest: new Uint8Array(8), found: true },
      }),
    merge: (value, context) =>
      this.#take({ $case: 'merge', value }, context, {
        $case: 'merged',
        value: { changed: true, synced: value.sync },
      }),
    forwarded: (value, context) =>
      this.#take({ $case: 'forwarded', value }, context, {
        $case: 'operationResult',
        value: value.operation.slice(),
      }),
    find: (value, context) =>
      this.#take({ $case: 'find', value }, context, {
        $case: 'found',
        value: { found: false, dot: undefined },
      }),
    keepHint: (value, context) =>
      this.#take({ $case: 'keepHint', value }, context, { $case: 'hintKept', value: { stored: true } }),
    readTree: (value, context) =>
      this.#take({ $case: 'readTree', value }, context, {
        $case: 'treeHashes',
        value: { ready: true, hashes: new Uint8Array(8 * value.parents.length) },
      }),
    listLeaf: (value, context) =>
      this.#take({ $case: 'listLeaf', value }, context, {
        $case: 'leafEntries',
        value: { entries: [{ key: value.after.slice(), digest: new Uint8Array(8) }], more: false },
      }),
    endComparison: (value, context) =>
      this.#take({ $case: 'endComparison', value }, context, {
        $case: 'comparisonEnded',
        value: {
          storedMark: 7,
          collected: [],
          fences: [],
          replica: 0,
          newestEpoch: 0,
          keepsHints: false,
          promises: [],
        },
      }),
  };

  #take(call: CallBody, context: CallContext, reply: ReplyBody): ReplyBody | Promise<ReplyBody> {
    this.asked.push(call);
    this.contexts.push(context);
    return this.responding ? reply : new Promise((resolve) => this.responses.push(resolve));
  }
}

export const read = (key: number): CallBody => ({
  $case: 'read',
  value: { key: new Uint8Array([key >> 8, key & 255]), digestOnly: false },
});
export const merge = (bytes: number): CallBody => ({
  $case: 'merge',
  value: {
    key: new Uint8Array([1]),
    record: new Uint8Array(bytes),
    origin: 1,
    sync: true,
    receiverMark: 0,
  },
});

export function errorKinds(outcomes: readonly CallOutcome[]): (string | number)[] {
  return outcomes.map((outcome) =>
    outcome.kind === 'reply' && outcome.reply.$case === 'error' ? outcome.reply.value.kind : outcome.kind,
  );
}
