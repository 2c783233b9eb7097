/** `bench backup` measures the uploads, the CPU time and the memory of backups to a repository in a folder. */

import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { appendFile, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { layersMax, newChain } from '../../src/backup/core/chains.ts';
import type { Entry } from '../../src/backup/core/index-entries.ts';
import { recordsMessage } from '../../src/backup/export-stream.ts';
import { createKeyFile, readKeyFile } from '../../src/backup/repository/backup-key.ts';
import { FolderStore } from '../../src/backup/repository/folder-store.ts';
import { defaultChunkBytes, LayerWriter } from '../../src/backup/repository/layer-writer.ts';
import type { Layer } from '../../src/backup/repository/manifest.ts';
import { repositoryEnv } from '../../src/backup/repository/open-repository.ts';
import { entryOf } from '../../src/backup/repository/record-entry.ts';
import { Repository } from '../../src/backup/repository/repository.ts';
import { AccessServiceDefinition } from '../../src/gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { ExportResponse, ExportServiceDefinition } from '../../src/gen/kindred/v1/export.ts';
import { TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { encodedRecord } from '../../test/support/fakes/backup-world.ts';
import { ScriptedServer } from '../../test/support/grpc/scripted-server.ts';
import { root } from '../../tools/command.ts';
import { untilIdle } from '../profiling/server-usage.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';

export const backupRowNames = ['cost', 'memory'] as const;

export interface BackupOptions {
  readonly rows: readonly (typeof backupRowNames)[number][];
  /** The default depends on the row. */
  readonly keys?: number;
}

interface Figure {
  readonly name: string;
  readonly value: number;
  readonly target?: number;
}

/** Runs a command, and returns its output and resource usage. Rejects if the command fails. */
type Kindred = (...words: readonly string[]) => Promise<{ out: string; micros: number; peakMiB: number }>;

/** One in this many keys changes between backups. */
const changeStride = 100;
const batchKeys = 500;
const idleSecondsMax = 60;
/** Makes the command print its own resource usage when it exits. */
const reportUsage = `data:text/javascript,process.on('exit',()=>console.error(JSON.stringify(process.resourceUsage())))`;

/** Returns exit code 0 if every figure meets its target. */
export async function runBackup(session: Session, options: BackupOptions): Promise<number> {
  const keyFile = join(session.directory, 'backup.key');
  await createKeyFile(keyFile);
  const figures: Figure[] = [];
  if (options.rows.includes('cost'))
    figures.push(...(await measureCost(session, keyFile, options.keys ?? 1_000_000)));
  if (options.rows.includes('memory'))
    figures.push(...(await measureMemory(session, keyFile, options.keys ?? 10_000_000)));
  const rows = figures.map(({ name, value, target }) => [name, '', value.toFixed(1), String(target ?? '')]);
  say(columnTable(['', '', 'measured', 'at most'], rows));
  await session.keepResults('backup', { options, figures });
  return figures.every(({ value, target }) => target === undefined || value <= target) ? 0 : 1;
}

/** Makes a full backup of three real nodes, and another one after 1% of the keys have changed. */
async function measureCost(session: Session, keyFile: string, keys: number): Promise<Figure[]> {
  const directory = join(session.directory, 'source');
  const repo = join(session.directory, 'cost');
  const cluster = await session.own('source', () => startKindred({ directory, engine: session.engine }));
  const kindred = commandFor(cluster.endpoints.join(), keyFile);
  const nodesMicros = (): number =>
    cluster.processes.reduce((sum, node) => sum + (node.cpuMicros() ?? Number.NaN), 0);
  const figures: Figure[] = [];
  const storedBytes: number[] = [];
  for (const [name, stride] of [
    ['full', 1],
    ['1% changed', changeStride],
  ] as const) {
    notify(`writing ${Math.ceil(keys / stride)} keys`);
    const file = join(directory, `rows-${stride}.csv`);
    await appendFile(file, 'id,value\n');
    for (const numbers of batches(keys, 0, stride))
      await appendFile(
        file,
        numbers.map((number) => `${keyOf(number)},${valueAt(number, stride)}\n`).join(''),
      );
    await kindred('import', file);
    await kindred('repair', '--watch');
    // The compactions that follow the import are not part of a backup's cost.
    await untilIdle(cluster, idleSecondsMax);
    const before = nodesMicros();
    const { micros } = await kindred('backup', '--repo', repo);
    const subject = `${keys.toLocaleString('en')} keys, ${name}`;
    figures.push(
      { name: `${subject}: nodes, CPU us/key`, value: (nodesMicros() - before) / keys, target: 25 },
      { name: `${subject}: command, CPU us/key`, value: micros / keys, target: 25 },
    );
    storedBytes.push(await folderBytes(repo));
  }
  await session.stop('source');
  const [full = 0, both = 0] = storedBytes;
  return [
    ...figures,
    { name: 'full backup, uploaded bytes per key', value: full / keys },
    { name: '1% changed, upload in % of the full one', value: (100 * (both - full)) / full, target: 2 },
  ];
}

/**
 * Writes all but the last layer of a chain directly, because that many real backups would take hours. The real command then adds the
 * last layer from a scripted node, and checks the chain, which reads it as a restore does.
 */
async function measureMemory(session: Session, keyFile: string, keys: number): Promise<Figure[]> {
  const repo = join(session.directory, 'memory');
  const key = await readKeyFile(keyFile);
  const store = new FolderStore(repositoryEnv, { folder: repo, signal: new AbortController().signal });
  const repository = new Repository(repo, store, key);
  const recordOf = (number: number, layer: number): Uint8Array =>
    encodedRecord('default', keyOf(number), valueAt(number, layer));
  // With one partition, the order of an export is that of the keys.
  const partitions = 1;
  function* entries(layer: number): Generator<Entry[], void, undefined> {
    for (const numbers of batches(keys, layer, layer === 0 ? 1 : changeStride))
      yield numbers.map((number) => entryOf(recordOf(number, layer), partitions));
  }
  notify(`writing ${layersMax - 1} layers`);
  const chain = newChain(Date.now(), 24 * 3_600_000, '1');
  const writer = new LayerWriter(repository, chain, '1', defaultChunkBytes);
  const layers: Layer[] = [];
  for (let layer = 0; layer < layersMax - 1; layer++)
    layers.push(...(await writer.write(entries(layer), layer === 0 ? 'first' : 'later')));
  const time = new Date().toISOString();
  const configuration = { cluster: { id: 'bench', partitions }, buckets: [{ name: 'default' }] };
  await repository.writeManifest(chain, {
    ...{ kindredRepository: 1, cluster: 'bench', begun: time, finished: time, configuration, access: null },
    ...{ parent: null, recipient: key.recipient, partitions, uploadedBytes: writer.uploadedBytes },
    ...{ mapNumber: 1, recentRevision: 0, identity: { id: '1', nodes: { n1: 1 } } },
    buckets: [
      { name: 'default', records: keys, layers, digest: '', corrections: [], isLocal: false, unproven: null },
    ],
  });
  const responseType = {
    encode: (bytes: Uint8Array) => ({ finish: () => bytes }),
    decode: ExportResponse.decode,
  };
  const exports = {
    ...ExportServiceDefinition,
    methods: { export: { ...ExportServiceDefinition.methods.export, responseType } },
  };
  const server = new ScriptedServer(
    [ClusterServiceDefinition, TopologyServiceDefinition, AccessServiceDefinition, exports],
    {
      exportConfiguration: async () => ({ configuration: JSON.stringify(configuration), mapNumber: 1 }),
      getTopology: async () => ({ clusterTime: { micros: Date.now() * 1000 } }),
      getPlacement: async () => ({ nodes: [{ id: 'n1', identity: 1 }] }),
      getAccess: async () => ({ mapNumber: 1 }),
      async *export() {
        const layerOf = (number: number): number =>
          number % changeStride < layersMax ? number % changeStride : 0;
        for (const numbers of batches(keys, 0, 1))
          yield recordsMessage(numbers.map((number) => recordOf(number, layerOf(number))));
        yield ExportResponse.encode(ExportResponse.create({ done: true })).finish();
      },
    },
  );
  await server.listen();
  const kindred = commandFor(server.address, keyFile);
  notify('adding the last layer');
  const backup = await kindred('backup', '--repo', repo).finally(() => server.close());
  if (!backup.out.includes('incremental'))
    throw new Error(`the backup did not use the layers: ${backup.out}`);
  notify('checking the chain');
  const check = await kindred('restore', '--repo', repo, '--check');
  const subject = `${keys.toLocaleString('en')} keys, ${layersMax} layers`;
  return Object.entries({ backup, check }).flatMap(([name, { peakMiB, micros }]) => [
    { name: `${subject}: ${name}, peak MiB`, value: peakMiB, target: 512 },
    { name: `${subject}: ${name}, CPU us/key`, value: micros / keys },
  ]);
}

function* batches(keys: number, first: number, stride: number): Generator<number[], void, undefined> {
  for (let from = first; from < keys; from += batchKeys * stride)
    yield Array.from(
      { length: Math.min(batchKeys, Math.ceil((keys - from) / stride)) },
      (_, at) => from + at * stride,
    );
}

function keyOf(number: number): string {
  return `user-${String(number).padStart(9, '0')}`;
}

/** Returns 100 hex digits, which compress to about half their size. */
function valueAt(number: number, version: number): string {
  return hash('sha512', `${number}/${version}`).slice(0, 100);
}

async function folderBytes(folder: string): Promise<number> {
  const files = (await readdir(folder, { recursive: true, withFileTypes: true })).filter((entry) =>
    entry.isFile(),
  );
  const stats = await Promise.all(files.map(({ parentPath, name }) => stat(join(parentPath, name))));
  return stats.reduce((sum, { size }) => sum + size, 0);
}

function commandFor(endpoints: string, keyFile: string): Kindred {
  const env = { ...process.env, KINDRED_ENDPOINT: endpoints, KINDRED_BACKUP_KEY_FILE: keyFile };
  return async (...words) => {
    const args = ['--import', reportUsage, join(root, 'src/main.ts'), ...words];
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { env });
    const usage = JSON.parse(stderr.trim().split('\n').at(-1) as string) as NodeJS.ResourceUsage;
    return { out: stdout, micros: usage.userCPUTime + usage.systemCPUTime, peakMiB: usage.maxRSS / 1024 };
  };
}
