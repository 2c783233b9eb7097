/**
 * Error messages, alerts, deployment files, settings and client libraries name pages of the manual. The previous release can't be
 * changed, so each page and heading that it names must keep covering its topic.
 */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from './command.ts';

/** Each target in `docs`, and a phrase that shows that the page still covers what the link promises. Update the list at each release. */
const released: Readonly<Record<string, string>> = {
  'adr/0029-automatic-batching.md': 'batch',
  'concepts/bucket-types.md': 'conflict_policy',
  'concepts/consistency.md': 'Replicas that can be down',
  'concepts/regions.md': 'LOCAL_QUORUM',
  'concepts/staying-in-sync.md': 'hints.bytes_max',
  'develop/clients.md': 'JSON values',
  'develop/clients.md#routing-and-batching': 'listen.discovery',
  'develop/data-types.md': 'counter',
  'develop/http.md': 'http.api',
  'develop/leases.md': 'lease',
  'develop/linearizable.md': 'fencing token',
  'develop/watches.md': 'resumeToken',
  'internals/placement.md': 'partition',
  'internals/storage-format.md': 'checksum',
  'operating/access-control.md': 'token',
  'operating/backup.md': 'kindred restore',
  'operating/console.md': 'console',
  'operating/deploying.md': 'Helm',
  'operating/disaster-recovery.md': 'kindred cluster recover',
  'operating/growing.md': '--replace',
  'operating/kubernetes.md': 'Helm',
  'operating/memory.md': 'budget',
  'operating/memory.md#the-digest-table': 'digest',
  'operating/memory.md#warm-up-after-a-restart': 'cache',
  'operating/monitoring.md': 'lag',
  'operating/running.md#file-descriptors': 'descriptor',
  'operating/running.md#machines-with-many-cores': 'shard',
  'operating/running.md#zones': 'zone',
  'operating/security.md': 'TLS',
  'operating/tracing.md': 'OpenTelemetry',
  'operating/troubleshooting.md': 'slow',
  'operating/troubleshooting.md#a-disk-is-full': 'DISK_FULL',
  'operating/upgrading.md': 'RocksDB',
  'operating/upgrading.md#migrate-to-rocksdb': 'storage.migrate',
  'reference/cli.md': 'Exit code',
  'reference/clients.md': 'JSON values',
  'reference/configuration.md': 'storage.path',
  'reference/errors.md': 'NOT_ENOUGH_REPLICAS',
  'reference/kubernetes.md': 'Found a cluster with copied values',
  'reference/limits.md': 'TOO_LARGE',
  'reference/metrics.md': 'kindred_requests_total',
  'reference/monitoring.md': 'initial_cluster_state',
  'reference/nodes.md#cloning-a-cluster': 'copy_of',
  'reference/performance.md': 'etcd',
};

const read = (file: string): string => readFileSync(join(root, file), 'utf8');

/** Returns the page that a link names, or only the section if it has an anchor. Returns undefined if the page has no such heading. */
function textAt(link: string): string | undefined {
  const [page = '', anchor] = link.split('#');
  const text = read(join('docs', page));
  if (anchor === undefined) return text;
  return text.split(/^(?=##+ )/m).find((section) => anchorOf(section) === anchor);
}

function anchorOf(section: string): string {
  const heading = /^#+ (.+)/.exec(section)?.[1] ?? '';
  return heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, '')
    .replaceAll(' ', '-');
}

test.each(Object.entries(released))('docs/%s still covers its topic', (link, phrase) => {
  expect(textAt(link)?.toLowerCase()).toContain(phrase.toLowerCase());
});

test('the alerts, deployment files and settings of this release link to existing headings', () => {
  const files = globSync(['deploy/**/*.{yaml,json,service}', 'src/config/*.ts'], { cwd: root });
  const links = files.flatMap((file) => read(file).match(/(?<=\bdocs\/)[\w/.-]+\.md(#[\w-]+)?/g) ?? []);
  expect(links.length).toBeGreaterThan(20);
  expect(links.filter((link) => textAt(link) === undefined)).toEqual([]);
});
