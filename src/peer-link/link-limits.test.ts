import { expect, test } from 'vitest';
import { parseConfig } from '../config/parse-config.ts';
import { linkLimits } from './link-limits.ts';

const mib = 2 ** 20;

function configOf(regions: readonly (string | undefined)[], bucket: object) {
  const members = regions.map((region, at) => ({ id: `n${at}`, host: `host${at}`, region }));
  const file = { node: 'n0', members, buckets: [{ name: 'default', ...bucket }] };
  return parseConfig({ file: { name: 'test', text: JSON.stringify(file) } }).config;
}

test('the limits grow with the largest N of both arrangements, but only in a cluster with regions', () => {
  const plain = configOf([undefined, undefined, undefined], {});
  expect(linkLimits(plain, { present: plain, change: undefined })).toMatchObject({
    frameBytesMax: plain.peers.frameBytesMax,
    queueBytesMax: plain.peers.queueBytesMax,
  });
  const other = configOf([...'aaaaabbbb'], { copies: { a: 5, b: 4 } });
  const frameBytesMax = 80 * mib + 64 * 1024;
  expect(linkLimits(plain, { present: plain, change: { step: 'copy', other } })).toEqual({
    frameBytesMax,
    messageBytesMax: 80 * mib,
    queueBytesMax: frameBytesMax,
  });
});

test('a frame fits a full record from every member, up to 256 MiB, and the queue keeps its size', () => {
  const limitsOf = (members: number) => {
    const config = configOf(Array(members).fill(undefined), {});
    return linkLimits(config, { present: config, change: undefined });
  };
  expect(limitsOf(9)).toMatchObject({ messageBytesMax: 80 * mib, queueBytesMax: limitsOf(3).queueBytesMax });
  expect(limitsOf(40).frameBytesMax).toBe(256 * mib);
});
