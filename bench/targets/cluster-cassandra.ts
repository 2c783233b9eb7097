/** Three Cassandra nodes that sync their commit log before each acknowledgment. Cassandra's default syncs it only every ten seconds. */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { runOrThrow } from '../../tools/command.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { accepts, ServerProcess } from './server-process.ts';

/** The driver expects every node to use the same port, so each node has its own loopback address. */
const hosts = ['127.0.0.11', '127.0.0.12', '127.0.0.13'];
const settingsFolder = join(import.meta.dirname, 'cassandra');
const jars = join(import.meta.dirname, '../real-clients/.installed/cassandra');

/** The packages of the JDK that Cassandra reaches into, by module. */
const openedPackages = {
  'java.base': [
    ...['misc', 'ref', 'loader', 'reflect', 'math', 'module', 'util.jar'].map(
      (name) => `jdk.internal.${name}`,
    ),
    ...['io', 'nio', 'net', 'math', 'lang', 'lang.module', 'lang.reflect'].map((name) => `java.${name}`),
    ...['java.util', 'java.util.concurrent', 'java.util.concurrent.atomic', 'sun.nio.ch'],
  ],
  'java.rmi': ['sun.rmi.registry', 'sun.rmi.server'],
  'java.management.rmi': ['com.sun.jmx.remote.internal.rmi'],
  'java.sql': ['java.sql'],
  'jdk.management': ['com.sun.management.internal'],
};

/** Downloads Cassandra with Maven, starts it on Java 17, and waits until every node accepts clients. */
export async function startCassandra(directory: string): Promise<Cluster> {
  const download = ['--quiet', '--batch-mode', 'dependency:copy-dependencies', `-DoutputDirectory=${jars}`];
  await runOrThrow('mvn', download, { folder: settingsFolder });
  const [peerPort, clientPort] = (await freePorts(2)) as [number, number];
  const processes: ServerProcess[] = [];
  for (const [index, host] of hosts.entries()) {
    const folder = join(directory, `c${index + 1}`);
    await mkdir(join(folder, 'triggers'), { recursive: true });
    await writeFile(join(folder, 'cassandra.yaml'), stringify(settingsOf(host, peerPort, clientPort)));
    const command = { program: 'java', args: javaArguments(folder), logPath: `${folder}.log`, ipc: false };
    processes.push(new ServerProcess({ name: `cassandra c${index + 1}`, ...command }));
  }
  return await startAll(
    hosts.map((host) => `${host}:${clientPort}`),
    processes,
    (index) => accepts(hosts[index] as string, clientPort),
  );
}

/** Apart from the commit log, these are the faster formats that Cassandra 5 recommends for a new cluster. */
function settingsOf(host: string, peerPort: number, clientPort: number): object {
  return {
    cluster_name: 'bench',
    num_tokens: 16,
    partitioner: 'org.apache.cassandra.dht.Murmur3Partitioner',
    commitlog_sync: 'batch',
    seed_provider: [
      {
        class_name: 'org.apache.cassandra.locator.SimpleSeedProvider',
        parameters: [{ seeds: hosts.join() }],
      },
    ],
    listen_address: host,
    rpc_address: host,
    storage_port: peerPort,
    native_transport_port: clientPort,
    endpoint_snitch: 'SimpleSnitch',
    memtable: { configurations: { default: { class_name: 'TrieMemtable' } } },
    memtable_allocation_type: 'offheap_objects',
    sstable: { selected_format: 'bti' },
    storage_compatibility_mode: 'NONE',
  };
}

function javaArguments(folder: string): string[] {
  return [
    ...['-Xms1500m', '-Xmx1500m', '-XX:+UseG1GC', `-javaagent:${join(jars, 'jamm-0.4.0.jar')}`],
    ...Object.entries(openedPackages).flatMap(([module, names]) =>
      names.map((name) => `--add-opens=${module}/${name}=ALL-UNNAMED`),
    ),
    '-Djdk.attach.allowAttachSelf=true',
    '-Djava.net.preferIPv4Stack=true',
    `-Dlogback.configurationFile=${join(settingsFolder, 'logback.xml')}`,
    '-Dcassandra-foreground=yes',
    `-Dcassandra.config=file://${join(folder, 'cassandra.yaml')}`,
    `-Dcassandra.storagedir=${folder}`,
    `-Dcassandra.triggers_dir=${join(folder, 'triggers')}`,
    '-Dcassandra.ring_delay_ms=3000',
    ...['-cp', join(jars, '*'), 'org.apache.cassandra.service.CassandraDaemon'],
  ];
}
