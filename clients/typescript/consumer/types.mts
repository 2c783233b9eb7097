// Uses the types of every entry point. run/try-package compiles and runs this file both as an ES module and as CommonJS.
import { equal } from 'node:assert/strict';
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import type { SessionOptions } from 'express-session';
import * as fc from 'fast-check';
import { Keyv, type KeyvStoreAdapter } from 'keyv';
import { type Client, jsonSetUnion, type Resolver, Value } from 'kindred-db-client';
import { KindredStore } from 'kindred-db-client/express-session';
import { KeyvKindred } from 'kindred-db-client/keyv';
import { GetRequest } from 'kindred-db-client/stubs/kv';
import { startTestServer } from 'kindred-db-client/test-server';
import { checkResolver } from 'kindred-db-client/testing';

export async function createStores(): Promise<[SessionOptions, Keyv]> {
  const client: Client = (await startTestServer()).client;
  const adapter: KeyvStoreAdapter = new KeyvKindred({ client });
  return [{ secret: 'test', store: new KindredStore({ client }) }, new Keyv(adapter)];
}

// The stubs and the resolver check must accept objects from the application's own copies of these packages, in either format.
const request = GetRequest.create({ key: { bucket: 'carts' } });
const bytes = GetRequest.encode(request, new BinaryWriter()).finish();
equal(GetRequest.decode(new BinaryReader(bytes)).key?.bucket, 'carts');

const arrays = fc.array(fc.string()).map((items) => Value.json(items));
equal(checkResolver(jsonSetUnion, arrays, { runs: 10 }).kind, 'passed');
const first: Resolver = ([version]) => (version?.kind === 'value' ? version.value : undefined);
equal(checkResolver(first, arrays, { seed: 1 }).kind, 'failed');
