/** Drives the client libraries of all languages through their clients/conformance programs. */

import {
  flagsOf,
  folderOf,
  type Language,
  languages,
  missingFor,
  testeeOf,
} from '../../clients/conformance/languages.ts';
import type { JsonObject } from '../../clients/conformance/template.ts';
import { type Response, Testee } from '../../clients/conformance/testee.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import type { CampaignOptions } from '../campaign/campaign.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

interface ClientOptions {
  readonly endpoints: readonly string[];
  /** Makes the clients retry for this long. Without it, they use their default settings. */
  readonly timeoutMs?: number;
  readonly environment?: Parameters<typeof Testee.start>[3];
}

export interface LibraryClient {
  readonly language: Language;
  readonly pid: number | undefined;
  ask(operation: JsonObject): Promise<Response>;
}

const attempts = 1_000;
const responseWithinMs = 150_000;
/** Starting more processes at once would make them compete for CPU and time out. */
const startedAtOnce = 8;

/** Starts clients in all languages that can run on this machine. Each one prefers a different endpoint, and `stack` ends them. */
export async function startClients(
  { clients: count = 1, say }: CampaignOptions,
  { endpoints: all, timeoutMs, environment }: ClientOptions,
  stack: AsyncDisposableStack,
): Promise<readonly LibraryClient[]> {
  const chosen = await availableLanguages(say);
  const clients: LibraryClient[] = [];
  await forEachConcurrently(Array(count).keys(), startedAtOnce, async (index) => {
    const language = chosen[index % chosen.length] as Language;
    const { testee } = await Testee.start(
      testeeOf(language),
      flagsOf(language),
      folderOf(language),
      environment,
    );
    stack.defer(async () => void (await testee.end()));
    const ask = (operation: JsonObject): Promise<Response> =>
      testee.ask({ client: 'campaign', ...operation }, responseWithinMs);
    const client = { language, pid: testee.pid, ask };
    const endpoints = [...all.slice(index % all.length), ...all.slice(0, index % all.length)];
    await resultOf(client, {
      op: 'connect',
      endpoints,
      ...(timeoutMs !== undefined && { timeoutMs, attempts }),
    });
    clients.push(client);
  });
  say(`${count} client processes: ${chosen.join(', ')}`);
  return clients;
}

/** Throws if the operation fails. */
export async function resultOf(client: LibraryClient, operation: JsonObject): Promise<JsonObject> {
  const response = await client.ask(operation);
  if ('ok' in response) return response.ok;
  throw new Error(`${client.language}: ${JSON.stringify(response.error)}`);
}

/** Reads a counter at its bucket's level. A counter that doesn't exist is 0. */
export async function readCounter(node: RealNode, bucket: string, key: string): Promise<number> {
  const { versions } = await retryingClient(node).get({ key: { bucket, key: Buffer.from(key) } });
  const body = versions[0]?.body;
  return Number(body?.$case === 'merged' ? (body.value.count ?? 0) : 0);
}

async function availableLanguages(say: CampaignOptions['say']): Promise<readonly Language[]> {
  const available: Language[] = [];
  for (const language of languages) {
    const problem = (await missingFor(language)) ?? (await startupProblemOf(language));
    if (problem === undefined) available.push(language);
    else say(`skipping ${language}: ${problem}`);
  }
  if (available.length === 0) throw new Error('no client is built: see clients/*/run/setup');
  return available;
}

async function startupProblemOf(language: Language): Promise<string | undefined> {
  try {
    const { testee } = await Testee.start(testeeOf(language), flagsOf(language), folderOf(language));
    await testee.end();
    return undefined;
  } catch (error) {
    return `${(error as Error).message.split('\n')[0]}; is it built (clients/*/run/setup)?`;
  }
}
