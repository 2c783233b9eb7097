/**
 * Lists the hand-written files on the path of a put, from the client to three disks and back. Run `node tools/put-path.ts`.
 *
 * Three nodes run in this process with real sockets and disks. Whenever a put is passed to a disk, another node or the client, a
 * debugger records the files on the call stack, including async frames. Helpers that have already returned, such as key placement,
 * are not counted.
 */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import inspector from 'node:inspector/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { createChannel, createClient } from 'nice-grpc';
import { parseConfig } from '../src/config/parse-config.ts';
import { KeyValueServiceDefinition } from '../src/gen/kindred/v1/kv.ts';
import { Node } from '../src/node/node.ts';
import { root } from './command.ts';
import { freePorts } from './free-ports.ts';

/** The breakpoints, each given as a file and the start of a statement. */
const handovers = [
  ['src/storage/engines/rocksdb/storage-thread.ts', 'this.#worker.postMessage('],
  ['src/peer-link/frame-stream.ts', 'this.#stream.write('],
  ['src/http2/output.ts', 'this.#socket.write('],
] as const;
/** Background traffic from these folders hits the same breakpoints, independently of any put. */
const notOfPuts = /^src\/(membership|gen)\//;
const asyncFramesMax = 64;
const puts = 5;

interface AsyncStack {
  readonly callFrames: readonly { readonly url: string }[];
  readonly parent?: AsyncStack;
}

if (isMainThread) await main();
else await watch(new Int32Array(workerData as SharedArrayBuffer));

async function main(): Promise<void> {
  const data = mkdtempSync(join(tmpdir(), 'kindred-put-path-'));
  const ports = await freePorts(9);
  const members = [0, 1, 2].map(
    (i) =>
      `{ id: n${i + 1}, host: 127.0.0.1, client_port: ${ports[i]}, peer_port: ${ports[i + 3]}, http_port: ${ports[i + 6]} }`,
  );
  const nodes = await Promise.all(
    ['n1', 'n2', 'n3'].map((node) => {
      const text = `cluster: { id: put-path }
members: [${members.join(', ')}]
node: ${node}
storage: { path: '${join(data, node)}' }
anti_entropy: { enabled: false }
log: { level: silent }
`;
      return Node.start(parseConfig({ file: { name: 'put-path', text } }).config);
    }),
  );
  const channel = createChannel(`127.0.0.1:${ports[0]}`);
  const client = createClient(KeyValueServiceDefinition, channel);
  const put = (name: string): Promise<unknown> =>
    client.put({ key: { key: Buffer.from(name) }, value: { data: Buffer.from('value') } });
  await put('first');

  const isPutting = new SharedArrayBuffer(4);
  const watcher = new Worker(new URL(import.meta.url), { workerData: isPutting });
  await message(watcher);
  for (let i = 0; i < puts; i++) {
    Atomics.store(new Int32Array(isPutting), 0, 1);
    await put(`key-${i}`);
    Atomics.store(new Int32Array(isPutting), 0, 0);
  }
  watcher.postMessage('done');
  const files = (await message(watcher)) as readonly string[];
  process.stdout.write(`${files.join('\n')}\na put passes through ${files.length} files\n`);
  await watcher.terminate();
  channel.close();
  await Promise.all(nodes.map((node) => node.stop({ deadlineMs: 1_000 })));
  rmSync(data, { recursive: true, force: true });
}

function message(worker: Worker): Promise<unknown> {
  return new Promise((resolve, reject) => {
    worker.once('message', resolve);
    worker.once('error', reject);
  });
}

/** Runs in a worker thread, because the main thread pauses at each breakpoint. */
async function watch(isPutting: Int32Array): Promise<void> {
  const session = new inspector.Session();
  // Waiting for debugger events doesn't keep a thread alive.
  setInterval(() => undefined, 1_000);
  session.connectToMainThread();
  const files = new Set<string>();
  const urls = new Map<string, string>();
  const note = (url: string): void => {
    const file = url.startsWith('file:')
      ? decodeURIComponent(new URL(url).pathname).slice(root.length + 1)
      : '';
    if (file.startsWith('src/') && !notOfPuts.test(file)) files.add(file);
  };
  session.on('Debugger.scriptParsed', ({ params }) => urls.set(params.scriptId, params.url));
  session.on('Debugger.paused', ({ params }) => {
    if (Atomics.load(isPutting, 0) === 1) {
      for (const { location } of params.callFrames) note(urls.get(location.scriptId) ?? '');
      for (let stack = params.asyncStackTrace as AsyncStack | undefined; stack; stack = stack.parent)
        for (const { url } of stack.callFrames) note(url);
    }
    void session.post('Debugger.resume');
  });
  await session.post('Debugger.enable');
  await session.post('Debugger.setAsyncCallStackDepth', { maxDepth: asyncFramesMax });
  for (const [file, statement] of handovers) {
    const lines = readFileSync(join(root, file), 'utf8').split('\n');
    const lineNumber = lines.findIndex((line) => line.trim().startsWith(statement));
    if (lineNumber < 0) throw new Error(`${file} has no line that begins with: ${statement}`);
    await session.post('Debugger.setBreakpointByUrl', {
      urlRegex: `${file.replaceAll('.', '\\.')}$`,
      lineNumber,
    });
  }
  parentPort?.postMessage('ready');
  parentPort?.once('message', () => parentPort?.postMessage([...files].sort()));
}
