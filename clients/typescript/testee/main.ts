/**
 * The program that clients/conformance drives. It reads one JSON request per line from stdin, and writes one JSON response per line
 * to stdout, in any order. It exits when stdin closes.
 */

import { createInterface } from 'node:readline';
import { errorJson, type Json } from './json.ts';
import { Testee } from './testee.ts';

const testee = new Testee();
const inFlight = new Map<number, AbortController>();

for await (const line of createInterface({ input: process.stdin })) {
  if (line.trim() !== '') void respond(JSON.parse(line) as Json);
}
testee.close();

async function respond(request: Json): Promise<void> {
  const { id } = request;
  const controller = new AbortController();
  inFlight.set(id, controller);
  const { cancelAfterMs } = request;
  const timer = cancelAfterMs === undefined ? undefined : setTimeout(() => controller.abort(), cancelAfterMs);
  try {
    if (request['op'] === 'cancel') inFlight.get(request['of'])?.abort();
    const ok = request['op'] === 'cancel' ? {} : await testee.handle(request, controller.signal);
    write({ id, ok });
  } catch (error) {
    write({ id, error: errorJson(error) });
  } finally {
    clearTimeout(timer);
    inFlight.delete(id);
  }
}

function write(message: Json): void {
  process.stdout.write(`${JSON.stringify(message)}\n`);
}
