/** Makes the calls on counters, maps and sets in Valkey. A write waits until the primary has synced it, and one replica has it. */

import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import type { Cluster } from '../targets/cluster.ts';
import { type Caller, type Implementations, localCaller } from './call.ts';

/** Sends inline commands at once, and returns each reply's number, or its size if it is an array. */
type Send = (...commands: string[]) => Promise<number[]>;

async function write(send: Send, command: string): Promise<number> {
  // WAITAOF would also wait for the replica's sync, but a replica reports that only once a second.
  return (await send(command, 'WAIT 1 0'))[0] as number;
}

const calls: Implementations<Send> = {
  add: ({ key }, send) => write(send, `INCR ${key}`),
  'add-field': ({ key }, send) => write(send, `HINCRBY ${key} 0 1`),
  'fill-fields': ({ key, number }, send) =>
    write(send, `HSET ${key} ${Array.from({ length: number }, (_, field) => `${field} 1`).join(' ')}`),
  'add-members': (work, send) => write(send, `SADD ${work.key} ${work.members().join(' ')}`),
  members: async ({ key }, send) => (await send(`SMEMBERS ${key}`))[0] as number,
};

export async function openValkey({ endpoints: [primary] }: Cluster): Promise<Caller> {
  const { hostname: host, port } = new URL(`tcp://${primary}`);
  const socket = connect({ host, port: Number(port), noDelay: true });
  await once(socket, 'connect');
  const lines = createInterface({ input: socket, crlfDelay: Number.POSITIVE_INFINITY })[
    Symbol.asyncIterator
  ]();
  const reply = async (): Promise<number> => {
    const { value: line = '-the connection was closed' } = await lines.next();
    if (line.startsWith('-')) throw new Error(`Valkey: ${line.slice(1)}`);
    const number = Number(line.slice(1));
    // No string in these replies contains a line break.
    if (line.startsWith('$')) await lines.next();
    if (line.startsWith('*')) for (let item = 0; item < number; item++) await reply();
    return number;
  };
  const send: Send = async (...commands) => {
    socket.write(commands.map((command) => `${command}\r\n`).join(''));
    const replies: number[] = [];
    while (replies.length < commands.length) replies.push(await reply());
    return replies;
  };
  return localCaller(calls, send, () => socket.destroy());
}
