/**
 * A node of a minimal quorum store. It serves Kindred's Get, Put and Pipeline messages with grpc-js and LevelDB. Writes use group
 * commit, and are acknowledged after two of three nodes have fsynced them. It has no validation, clocks, merging, repair or failure
 * detection.
 *
 *   node bench/targets/bare-store-node.ts CLIENT_PORT PEER_PORT OTHER_PEER_PORT,OTHER_PEER_PORT DIRECTORY
 */

import { Client, credentials, Server, ServerCredentials, type ServiceDefinition } from '@grpc/grpc-js';
import { ClassicLevel } from 'classic-level';
import {
  GetRequest,
  GetResponse,
  GetResponse_State,
  type Operation,
  type OperationResult,
  PipelineRequest,
  PipelineResponse,
  PutRequest,
  PutResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, Value, Version } from '../../src/gen/kindred/v1/types.ts';

const host = '127.0.0.1';
const options = { 'grpc.enable_channelz': 0 };
const copies = 3;
const majority = 2;
const startMsMax = 60_000;
/** The same size as Kindred's context for a key that one node has written. */
const context = Buffer.alloc(24, 1);
const nothing = Buffer.alloc(0);
const writeBufferSize = 32 * 2 ** 20;
const cacheSize = 64 * 2 ** 20;

/** A LevelDB database that commits all pending writes as one fsynced batch. */
class Store {
  readonly #level: ClassicLevel<Uint8Array, Uint8Array>;
  #queued: { type: 'put'; key: Uint8Array; value: Uint8Array }[] = [];
  #waiting: (() => void)[] = [];
  #busy = false;

  constructor(directory: string) {
    const views = { keyEncoding: 'view', valueEncoding: 'view' } as const;
    this.#level = new ClassicLevel(directory, { ...views, writeBufferSize, cacheSize });
  }

  open(): Promise<void> {
    return this.#level.open();
  }

  read(key: Uint8Array): Uint8Array {
    return this.#level.getSync(key) ?? nothing;
  }

  write(key: Uint8Array, value: Uint8Array, stored: () => void): void {
    // A real store reads the existing record first.
    this.read(key);
    this.#queued.push({ type: 'put', key, value });
    this.#waiting.push(stored);
    if (this.#busy) return;
    this.#busy = true;
    setImmediate(() => void this.#writeAll());
  }

  async #writeAll(): Promise<void> {
    while (this.#queued.length > 0) {
      const [batch, reported] = [this.#queued, this.#waiting];
      this.#queued = [];
      this.#waiting = [];
      await this.#level.batch(batch, { sync: true });
      for (const notify of reported) notify();
    }
    this.#busy = false;
  }
}

/** Batches the items from one event-loop iteration into one message. */
function inTurns<Item>(send: (items: Item[]) => void): (item: Item) => void {
  let items: Item[] = [];
  return (item) => {
    if (items.length === 0) {
      setImmediate(() => {
        const all = items;
        items = [];
        send(all);
      });
    }
    items.push(item);
  };
}

/** The streaming methods for clients and for peers. They have the same signature but handle operations differently. */
const streaming = {
  requestStream: true,
  responseStream: true,
  requestSerialize: (request: PipelineRequest) => Buffer.from(PipelineRequest.encode(request).finish()),
  requestDeserialize: (bytes: Buffer) => PipelineRequest.decode(bytes),
  responseSerialize: (response: PipelineResponse) => Buffer.from(PipelineResponse.encode(response).finish()),
  responseDeserialize: (bytes: Buffer) => PipelineResponse.decode(bytes),
} as const;
const replicaPath = '/bench.BareStore/Store';

type Execute = (operation: Operation, response: (result: OperationResult) => void) => void;

/** The server side of a grpc-js stream. */
interface ServedStream {
  on(event: 'data', listener: (request: PipelineRequest) => void): void;
  on(event: 'end', listener: () => void): void;
  write(response: PipelineResponse): void;
  end(): void;
}

function served(execute: Execute): (stream: ServedStream) => void {
  return (stream) => {
    const response = inTurns<OperationResult>((results) => stream.write({ results }));
    stream.on('data', ({ operations }) => {
      for (const operation of operations) execute(operation, response);
    });
    stream.on('end', () => stream.end());
  };
}

class Peer {
  readonly #waiting = new Map<number, (result: OperationResult) => void>();
  readonly #send: (operation: Operation) => void;
  #count = 0;

  /** Waits until the peer is listening. */
  static async connect(port: number): Promise<Peer> {
    const client = new Client(`${host}:${port}`, credentials.createInsecure(), options);
    await new Promise<void>((resolve, reject) =>
      client.waitForReady(Date.now() + startMsMax, (error) => (error == null ? resolve() : reject(error))),
    );
    return new Peer(client);
  }

  private constructor(client: Client) {
    const { requestSerialize, responseDeserialize } = streaming;
    const stream = client.makeBidiStreamRequest(replicaPath, requestSerialize, responseDeserialize);
    stream.on('data', ({ results }: PipelineResponse) => {
      for (const result of results) {
        this.#waiting.get(result.id)?.(result);
        this.#waiting.delete(result.id);
      }
    });
    stream.on('error', (error) => process.stderr.write(`${error.message}\n`));
    this.#send = inTurns((operations) => stream.write({ operations }));
  }

  ask(op: Operation['op'], responded: (result: OperationResult) => void): void {
    const id = ++this.#count;
    this.#waiting.set(id, responded);
    this.#send({ id, op, timeout: undefined });
  }
}

function found(id: number, data: Uint8Array): OperationResult {
  const version = Version.create({ body: { $case: 'value', value: Value.create({ data }) } });
  const value = { state: GetResponse_State.STATE_FOUND, versions: [version], context, report: undefined };
  return { id, status: undefined, result: { $case: 'get', value } };
}

function written(id: number): OperationResult {
  const value = { context, dot: undefined, report: undefined, versionsHeld: 1 };
  return { id, status: undefined, result: { $case: 'put', value } };
}

function keyOf(request: { readonly key: { readonly key: Uint8Array } | undefined }): Uint8Array {
  return request.key?.key ?? nothing;
}

async function serve([clientPort, peerPort, others, directory]: readonly string[]): Promise<void> {
  const store = new Store(directory ?? '');
  await store.open();

  const asReplica: Execute = ({ id, op }, response) => {
    if (op?.$case === 'get') response(found(id, store.read(keyOf(op.value))));
    else if (op?.$case === 'put') {
      store.write(keyOf(op.value), op.value.value?.data ?? nothing, () => response(written(id)));
    }
  };
  await listen(
    Number(peerPort),
    { store: { ...streaming, path: replicaPath } },
    { store: served(asReplica) },
  );

  const peers = await Promise.all((others ?? '').split(',').map((port) => Peer.connect(Number(port))));
  let turn = 0;
  const asCoordinator: Execute = (operation, response) => {
    const { id, op } = operation;
    if (op?.$case === 'get') {
      const data = store.read(keyOf(op.value));
      peers[turn++ % peers.length]?.ask(op, () => response(found(id, data)));
    } else if (op?.$case === 'put') {
      const strength = op.value.options?.strength;
      const isForAll =
        strength?.$case === 'consistency' && strength.value === ConsistencyLevel.CONSISTENCY_LEVEL_ALL;
      let left = isForAll ? copies : majority;
      const stored = (): void => {
        if (--left === 0) response(written(id));
      };
      for (const peer of peers) peer.ask(op, stored);
      store.write(keyOf(op.value), op.value.value?.data ?? nothing, stored);
    }
  };
  type Callback<Response> = (error: null, response: Response) => void;
  const unary = { requestStream: false, responseStream: false } as const;
  const service = '/kindred.v1.KeyValueService';
  await listen(
    Number(clientPort),
    {
      pipeline: { ...streaming, path: `${service}/Pipeline` },
      get: {
        ...unary,
        path: `${service}/Get`,
        requestSerialize: (request: GetRequest) => Buffer.from(GetRequest.encode(request).finish()),
        requestDeserialize: (bytes: Buffer) => GetRequest.decode(bytes),
        responseSerialize: (response: GetResponse) => Buffer.from(GetResponse.encode(response).finish()),
        responseDeserialize: (bytes: Buffer) => GetResponse.decode(bytes),
      },
      put: {
        ...unary,
        path: `${service}/Put`,
        requestSerialize: (request: PutRequest) => Buffer.from(PutRequest.encode(request).finish()),
        requestDeserialize: (bytes: Buffer) => PutRequest.decode(bytes),
        responseSerialize: (response: PutResponse) => Buffer.from(PutResponse.encode(response).finish()),
        responseDeserialize: (bytes: Buffer) => PutResponse.decode(bytes),
      },
    },
    {
      pipeline: served(asCoordinator),
      get: ({ request }: { request: GetRequest }, callback: Callback<GetResponse>) =>
        asCoordinator({ id: 0, op: { $case: 'get', value: request }, timeout: undefined }, ({ result }) => {
          if (result?.$case === 'get') callback(null, result.value);
        }),
      put: ({ request }: { request: PutRequest }, callback: Callback<PutResponse>) =>
        asCoordinator({ id: 0, op: { $case: 'put', value: request }, timeout: undefined }, ({ result }) => {
          if (result?.$case === 'put') callback(null, result.value);
        }),
    },
  );
}

async function listen(
  port: number,
  definition: ServiceDefinition,
  implementation: Parameters<Server['addService']>[1],
): Promise<void> {
  const server = new Server(options);
  server.addService(definition, implementation);
  await new Promise<void>((resolve, reject) =>
    server.bindAsync(`${host}:${port}`, ServerCredentials.createInsecure(), (error) =>
      error === null ? resolve() : reject(error),
    ),
  );
}

process.once('disconnect', () => process.exit(0));
await serve(process.argv.slice(2));
