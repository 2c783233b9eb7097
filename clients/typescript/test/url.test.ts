import { expect, test } from 'vitest';
import { parseUrl } from '../src/url.ts';

test.each([
  ['kindred://a:7401,b:7402', ['a:7401', 'b:7402'], false],
  [' kindred://a , [::1] , [::1]:9/ ', ['a:7400', '[::1]:7400', '[::1]:9'], false],
  ['KINDREDS://db.example.com', ['db.example.com:7400'], true],
  ['127.0.0.1:7400', ['127.0.0.1:7400'], false],
  ['a:1, b:65535', ['a:1', 'b:65535'], false],
])('parses %j', (text, endpoints, isTls) => {
  expect(parseUrl(text)).toEqual({ endpoints, isTls });
});

test.each([
  ['', 'must be host:port'],
  ['kindred://', 'must be host:port'],
  ['a', 'must be host:port'],
  ['kindred://a,,b', 'must be host:port'],
  ['kindred://a:0', 'must be host:port'],
  ['kindred://a:65536', 'must be host:port'],
  ['kindred://a b', 'must be host:port'],
  ['kindred://::1', 'in brackets'],
  ['kindred://a/carts', 'cannot contain a path'],
  ['redis://a:6379', 'use kindred://'],
  ['kindred://ann:secret@a', 'KINDRED_TOKEN'],
  ['redis://ann:secret/@a', 'KINDRED_TOKEN'],
  ['kindred://a?token=secret', 'KINDRED_TOKEN'],
  ['kindred://a?region=eu&failovr=secret', 'unknown query parameter "failovr"'],
  ['kindred://a?region=', 'invalid query parameter "region"'],
  ['kindred://a?region=eu&failover=us;secret', 'invalid query parameter "failover"'],
  ['kindred://a?region=eu&failover=us&failover=ap', 'repeated query parameter "failover"'],
  ['kindred://a?secret', 'KINDRED_TOKEN'],
  ['kindred://a?secret==', 'KINDRED_TOKEN'],
  ['kindred://ann:a?secret=b@a', 'KINDRED_TOKEN'],
])('rejects %j without revealing a secret', (text, message) => {
  expect(() => parseUrl(text)).toThrow(message);
  expect(() => parseUrl(text)).not.toThrow('secret');
});
