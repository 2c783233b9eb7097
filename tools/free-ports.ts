/**
 * Allocates loopback ports for tests and benchmarks, without duplicates across processes. Probing for a free port is not enough:
 * another test could bind it first, or take it while a node is down. So ports are divided into blocks, and a process claims a block
 * by listening on its first port. The kernel releases the claim however the process exits.
 *
 * All ports are below the ephemeral range, where an outgoing connection could take one before the server starts.
 */

import { createServer, type Server } from 'node:net';

/** Linux's ephemeral ports start at 32,768, and well-known services are far below 10,000. */
const from = 10_000;
const to = 32_000;
/** The offset between a node's client, peer and HTTP ports in `kindred dev`. */
const step = 100;
/** The fourth range is for the console of `kindred dev`, which must not take a port from another block. */
const blockPorts = 4 * step;

interface Block {
  readonly first: number;
  /** Ports from `first + next` upward are unallocated, as are the ports one and two steps above them. */
  next: number;
}

let current: Promise<Block> | undefined;

/** Allocates `count` ports. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const nodes = Math.ceil(count / 3);
  return portsOf(await freePortBase(nodes), nodes).slice(0, count);
}

/** Allocates the client, peer and HTTP ports (+0, +100, +200) for `count` nodes, and returns the base port. */
export async function freePortBase(count: number): Promise<number> {
  if (count >= step) throw new RangeError(`${count} nodes need more ports than the ${step} of a block`);
  for (;;) {
    current ??= ownBlock();
    const owned = current;
    const block = await owned;
    if (block.next + count > step) {
      if (current === owned) current = undefined;
      continue;
    }
    const base = block.first + block.next;
    block.next += count;
    // An unrelated program may be listening on one of the ports.
    const free = await Promise.all(portsOf(base, count).map(isFree));
    if (free.every(Boolean)) return base;
  }
}

function portsOf(base: number, count: number): readonly number[] {
  return [0, step, 2 * step].flatMap((above) =>
    Array.from({ length: count }, (_, index) => base + above + index),
  );
}

/** Claims an unused block. The search starts at a random block, so that concurrent processes rarely collide. */
async function ownBlock(): Promise<Block> {
  const blocks = Math.floor((to - from) / blockPorts);
  const begin = Math.floor(Math.random() * blocks);
  for (let index = 0; index < blocks; index++) {
    const first = from + ((begin + index) % blocks) * blockPorts;
    const owner = await listen(first);
    if (owner === undefined) continue;
    // Hold the block until exit, without keeping the process alive.
    owner.unref();
    return { first, next: 1 };
  }
  throw new Error(`all ports from ${from} to ${to} are taken, by ${blocks} processes or more`);
}

async function isFree(port: number): Promise<boolean> {
  const server = await listen(port);
  if (server === undefined) return false;
  await new Promise((resolve) => server.close(resolve));
  return true;
}

/** Resolves to undefined if the port is in use. */
function listen(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
