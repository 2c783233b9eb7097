import assert from 'node:assert/strict';
import { Client } from '../../clients/typescript/src/index.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import { step } from '../hosts/suite.ts';
import { StrictLoad } from '../support/clusters/strict-load.ts';
import type { Namespace } from './namespace.ts';

/** An application that uses a release's client service, and that fails the current step at its first failed call. */
export class Load extends StrictLoad {
  constructor(namespace: Namespace, release: string) {
    super([namespace.service(release)], { tls: namespace.tls, pauseMs: 500 });
  }

  step(name: string, body: () => Promise<unknown>): Promise<void> {
    return step(name, async () => {
      await body();
      await this.progress();
    });
  }

  override async finish(): Promise<void> {
    await step('every acknowledged write is still there', () => super.finish());
    console.log(`The client wrote and read ${this.keyCount} keys, and no call failed.`);
  }
}

/** Keys that no application reads between `write` and `check`, so that read repair can't restore them. */
export class ColdKeys {
  readonly #namespace: Namespace;
  readonly #keys: readonly string[];

  constructor(namespace: Namespace, count: number) {
    this.#namespace = namespace;
    this.#keys = Array.from({ length: count }, (_, number) => `cold-${number}`);
  }

  async write(release: string): Promise<void> {
    using client = this.#client(release);
    await forEachConcurrently(this.#keys, 16, async (key) => void (await client.put('default', key, key)));
  }

  async check(release: string): Promise<void> {
    using client = this.#client(release);
    let lost = 0;
    await forEachConcurrently(this.#keys, 16, async (key) => {
      if ((await client.get('default', key, { onConflict: 'PICK_LATEST' })).state !== 'found') lost++;
    });
    assert.equal(lost, 0, `${lost} of ${this.#keys.length} keys are lost`);
  }

  #client(release: string): Client {
    return new Client(this.#namespace.service(release), { tls: this.#namespace.tls, timeoutMs: 30_000 });
  }
}
