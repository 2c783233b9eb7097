/** A three-node minimal quorum store (`bare-store-node.ts`). It shows how much of Kindred's cost comes from the libraries alone. */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { accepts, ServerProcess } from './server-process.ts';

const host = '127.0.0.1';
const nodes = 3;
const nodePath = join(import.meta.dirname, 'bare-store-node.ts');

/** Starts the nodes and waits until they accept connections. Data and logs go to `directory`. */
export async function startBareStore({ directory }: { readonly directory: string }): Promise<Cluster> {
  await mkdir(directory, { recursive: true });
  const ports = await freePorts(2 * nodes);
  const clientPorts = ports.slice(0, nodes);
  const peerPorts = ports.slice(nodes);
  const processes = clientPorts.map((clientPort, index) => {
    const others = peerPorts.filter((_, other) => other !== index);
    return new ServerProcess({
      name: `bare store ${index + 1}`,
      program: process.execPath,
      args: [
        nodePath,
        String(clientPort),
        String(peerPorts[index]),
        others.join(),
        join(directory, `n${index + 1}`),
      ],
      logPath: join(directory, `n${index + 1}.log`),
      ipc: true,
    });
  });
  return startAll(
    clientPorts.map((port) => `${host}:${port}`),
    processes,
    async (index) =>
      (await accepts(host, clientPorts[index] ?? 0)) && (await accepts(host, peerPorts[index] ?? 0)),
  );
}
