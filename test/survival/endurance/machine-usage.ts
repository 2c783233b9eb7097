/** Measures the resources that a leak would use up, for all processes of one machine. */

import { connect } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RealNode } from '../../support/clusters/real-cluster.ts';
import type { ProcessUsage } from './usage-probe.ts';

export type MachineUsage = ProcessUsage & { readonly series: number };

const readings = 5;

/** Returns the environment that makes a machine and its shards report their usage through sockets in `directory`. */
export function probeEnvironment(directory: string): NodeJS.ProcessEnv {
  const probe = new URL('usage-probe.ts', import.meta.url);
  probe.searchParams.set('in', directory);
  return { NODE_OPTIONS: `--expose-gc --import=${probe.href}` };
}

/** Returns the lowest of several readings. That leaves out what requests in flight hold, but not what has leaked. */
export async function usageOf(machine: RealNode, directory: string, pauseMs: number): Promise<MachineUsage> {
  const all: MachineUsage[] = [];
  for (; all.length < readings; await sleep(pauseMs)) all.push(await read(machine, directory));
  const lowest = (name: keyof MachineUsage): number => Math.min(...all.map((usage) => usage[name]));
  return {
    heapBytes: lowest('heapBytes'),
    bufferBytes: lowest('bufferBytes'),
    residentBytes: lowest('residentBytes'),
    descriptors: lowest('descriptors'),
    series: lowest('series'),
  };
}

async function read(machine: RealNode, directory: string): Promise<MachineUsage> {
  const processes: ProcessUsage[] = [];
  // One process at a time pauses for its collection.
  for (const pid of new Set([machine.pid, ...machine.memberPids]))
    processes.push((await json(connect(join(directory, String(pid))))) as ProcessUsage);
  const total = (name: keyof ProcessUsage): number => processes.reduce((sum, each) => sum + each[name], 0);
  const series = (await machine.metrics()).count;
  if (series === 0) throw new Error(`${machine.id} returned no metrics`);
  return {
    heapBytes: total('heapBytes'),
    bufferBytes: total('bufferBytes'),
    residentBytes: total('residentBytes'),
    descriptors: total('descriptors'),
    series,
  };
}
