import { expect, onTestFinished } from 'vitest';
import {
  type ClientPort,
  type ClientPortOptions,
  type Clients,
  clientsOf,
  startClientPort,
} from './client-port.ts';

export interface ConnectedPort {
  readonly port: ClientPort;
  readonly clients: Clients;
  readonly close: () => Promise<void>;
}

/** Starts a client port, and creates clients for it. */
export async function connectedPort(options: ClientPortOptions = {}): Promise<ConnectedPort> {
  const port = await startClientPort(options);
  const clients = clientsOf(port.address);
  const close = async (): Promise<void> => {
    clients.channel.close();
    await port.stop();
  };
  return { port, clients, close };
}

/** Like `connectedPort`, but closes the port and the clients when the current test ends. */
export async function portForTest(options: ClientPortOptions = {}): Promise<ConnectedPort> {
  const connected = await connectedPort(options);
  onTestFinished(connected.close);
  return connected;
}

/** Checks that the port still serves a write and a read. */
export async function stillWorks({ keyValue }: Clients): Promise<void> {
  const key = { key: Buffer.from('k') };
  await keyValue.put({ key, value: { data: Buffer.from('x') } });
  expect((await keyValue.get({ key })).state).toBe(1);
}
