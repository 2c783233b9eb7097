/**
 * Benchmarks the client and the raw stubs against a running cluster, and prints one line of JSON.
 *
 *     node bench/main.ts 127.0.0.1:7400,127.0.0.1:7401 10
 */

import { createChannel, createClient } from 'nice-grpc';
import { KeyValueServiceDefinition } from '../src/gen/kindred/v1/kv.ts';
import { Client, type Pipeline } from '../src/index.ts';

const IN_FLIGHT = 64;
const PIPELINE_IN_FLIGHT = 1024;
/** Far more keys than requests in flight, because concurrent writes to one key are serialized. */
const KEYS = 10_000;
const value = Buffer.alloc(100, 'v');

const [endpointList, seconds] = process.argv.slice(2);
if (endpointList === undefined || seconds === undefined) throw new Error('usage: bench ENDPOINTS SECONDS');
const endpoints = endpointList.split(',');
const durationMs = Number(seconds) * 1000;

const client = new Client(endpoints);
const channels = endpoints.map((endpoint) => createChannel(endpoint));
const stubs = channels.map((channel) => createClient(KeyValueServiceDefinition, channel));

const stubOf = (index: number): (typeof stubs)[number] =>
  stubs[index % stubs.length] as (typeof stubs)[number];
const wireKeyOf = (index: number): { bucket: string; key: Buffer } => ({
  bucket: 'default',
  key: Buffer.from(keyOf(index)),
});

{
  // Preload the keys so that every read finds a value.
  await using pipeline = client.pipeline({ inFlight: PIPELINE_IN_FLIGHT });
  await Promise.all(Array.from({ length: KEYS }, (_, index) => pipeline.put('default', keyOf(index), value)));
}
const stubPut = await rate(IN_FLIGHT, (index) =>
  stubOf(index).put({ key: wireKeyOf(index), value: { data: value } }),
);
const clientPut = await rate(IN_FLIGHT, (index) => client.put('default', keyOf(index), value));
const onePut = await rate(1, (index) => client.put('default', keyOf(index), value));
const pipelinePut = await pipelined((pipeline, index) => pipeline.put('default', keyOf(index), value));
const stubGet = await rate(IN_FLIGHT, (index) => stubOf(index).get({ key: wireKeyOf(index) }));
const clientGet = await rate(IN_FLIGHT, (index) => client.get('default', keyOf(index)));
const oneGet = await rate(1, (index) => client.get('default', keyOf(index)));
const pipelineGet = await pipelined((pipeline, index) => pipeline.get('default', keyOf(index)));

client.close();
for (const channel of channels) channel.close();
const figures = { stubGet, clientGet, oneGet, stubPut, clientPut, onePut, pipelineGet, pipelinePut };
console.log(JSON.stringify({ language: 'typescript', ...figures, inFlight: IN_FLIGHT }));

function keyOf(index: number): string {
  return `bench/${index % KEYS}`;
}

async function pipelined(
  operation: (pipeline: Pipeline, index: number) => Promise<unknown>,
): Promise<number> {
  await using pipeline = client.pipeline({ inFlight: PIPELINE_IN_FLIGHT });
  return await rate(PIPELINE_IN_FLIGHT, (index) => operation(pipeline, index));
}

/** Returns the operations per second at the given concurrency. The first tenth of the run is an uncounted warmup. */
async function rate(inFlight: number, operation: (index: number) => Promise<unknown>): Promise<number> {
  const countFromMs = performance.now() + durationMs / 10;
  const untilMs = performance.now() + durationMs;
  let index = 0;
  let counted = 0;
  const worker = async (): Promise<void> => {
    while (performance.now() < untilMs) {
      await operation(index++);
      if (performance.now() >= countFromMs) counted += 1;
    }
  };
  await Promise.all(Array.from({ length: inFlight }, worker));
  return Math.round(counted / ((performance.now() - countFromMs) / 1000));
}
