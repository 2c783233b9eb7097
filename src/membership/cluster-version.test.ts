import { globSync, readFileSync } from 'node:fs';
import { beforeEach, expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { nodeId } from '../core/identity.ts';
import { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { silentLogger } from '../observe/log.ts';
import { ClusterVersion } from './cluster-version.ts';
import type { NodeGossip } from './gossip/node-gossip.ts';

/** Node n1 of three. It saves a format only when `storing` says so. */
class Node {
  readonly env = new FakeEnv();
  readonly storing = new Map<number, () => void>();
  readonly up = new Map<string, Hello>();
  readonly gossip = new Map<string, string>();
  others = ['n2', 'n3'];
  changed = () => {};
  readonly identity = {
    format: 14,
    writtenFormat: 14,
    peerReleases: undefined as string | undefined,
    saveFormat: async (format: number) => {
      this.identity.format = format;
      await new Promise<void>((resolve) => this.storing.set(format, resolve));
    },
    noteWrittenFormat: async (format: number) => {
      this.identity.writtenFormat = format;
    },
    savePeerReleases: async (text: string) => {
      this.identity.peerReleases = text;
    },
  };
  version = this.start();

  start(): ClusterVersion {
    const others = () => this.others.map((id) => ({ id: nodeId(id) }));
    const version = new ClusterVersion({
      env: this.env,
      log: silentLogger(),
      identity: partial(this.identity),
      layout: partial({
        get others() {
          return others();
        },
        onChange: () => {},
      }),
    });
    const state = {
      get: (node: string, key: string) => this.gossip.get(`${node} ${key}`),
      set: (key: string, value: string) => void this.gossip.set(`n1 ${key}`, value),
    };
    const onViewChange = (listener: () => void) => {
      this.changed = listener;
      return () => {};
    };
    const gossip = partial<NodeGossip>({ state, onNews: () => {} });
    version.follow({ gossip, processOf: (node) => this.up.get(node), onViewChange, recheck: () => {} }, 10);
    return version;
  }

  connect(id: string, fields: Partial<Hello> = {}): void {
    const release = { softwareVersion: '0.9.0', newestStorageFormat: 16 };
    const hello = Hello.fromPartial({ nodeId: id, generation: 20, ...release, ...fields });
    this.version.checkHandshake(hello);
    this.up.set(id, hello);
    this.changed();
  }

  hear(id: string, entry: string): void {
    this.gossip.set(`${id} storage-format`, entry);
    this.changed();
  }

  get formats(): number[] {
    return [this.identity.format, this.identity.writtenFormat];
  }
}

let node: Node;

beforeEach(() => {
  node = new Node();
});

test('announces a format only after it is on disk', async () => {
  const announced = () => node.gossip.get('n1 storage-format');
  node.connect('n2', { storageFormat: 16 });
  expect(announced()).toBe('14 10 14');
  node.storing.get(16)?.();
  await expect.poll(announced).toBe('16 10 14');
});

test('the gate opens once the current process of every member has announced the format', () => {
  node.connect('n2');
  expect(node.formats).toEqual([14, 14]);
  node.connect('n3');
  node.hear('n2', '16 20 14');
  node.hear('n3', '16 19 14');
  expect([...node.formats, node.version.isUpgraded]).toEqual([16, 14, false]);
  node.hear('n3', '16 20 14');
  node.up.clear();
  node.changed();
  expect([...node.formats, node.version.isUpgraded]).toEqual([16, 16, true]);
});

test('the switch waits for a member that is down or not upgraded, but not for a former one', () => {
  node.connect('n3');
  node.up.clear();
  node.connect('n2');
  node.hear('n2', '16 20 14');
  node.connect('n3', { softwareVersion: '0.8.0', newestStorageFormat: 14 });
  expect(node.formats).toEqual([14, 14]);
  node.others = ['n2'];
  node.changed();
  expect(node.formats).toEqual([16, 16]);
});

test("a member's last known release survives a restart", () => {
  node.connect('n3', { softwareVersion: '0.8.0', newestStorageFormat: 14 });
  node.env.settle();
  node.up.clear();
  expect(node.start().releaseOf('n3')).toBe('0.8.0');
});

test('only the migration and the folder for the previous release name an older one', () => {
  const files = globSync(['{src,console/src,clients/typescript/src}/**/*.{ts,tsx}', 'proto/**/*.proto'], {
    exclude: ['**/*.test.ts', '**/gen/**', 'src/{storage/migration,previous-release}/**'],
  });
  expect(files.length).toBeGreaterThan(1_000);
  expect(files.filter((file) => /(?<![\d.])0\.[1-7]\.0(?!\.?\d)/.test(readFileSync(file, 'utf8')))).toEqual(
    [],
  );
});
