import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { environmentName, readEnvironment } from './environment.ts';
import { knobs } from './schema.ts';

const PATHS = knobs()
  .map((setting) => setting.path)
  .filter((path) => !path.includes('[]'));

/** Returns the variables that Kubernetes injects for a service with one named port. */
function serviceLinks(service: string): Record<string, string> {
  return {
    [`${service}_SERVICE_HOST`]: '10.96.0.7',
    [`${service}_SERVICE_PORT`]: '7400',
    [`${service}_SERVICE_PORT_GRPC`]: '7400',
    [`${service}_PORT`]: 'tcp://10.96.0.7:7400',
    [`${service}_PORT_7400_TCP`]: 'tcp://10.96.0.7:7400',
    [`${service}_PORT_7400_TCP_PROTO`]: 'tcp',
    [`${service}_PORT_7400_TCP_PORT`]: '7400',
    [`${service}_PORT_7400_TCP_ADDR`]: '10.96.0.7',
  };
}

test.each(['KINDRED', 'KINDRED_CLIENT', 'KINDRED_PEERS_2', 'KINDRED_STORAGE'])(
  'ignores the variables of a service called %s',
  (service) => {
    expect(readEnvironment(serviceLinks(service), PATHS)).toEqual([]);
  },
);

test('no setting is mistaken for a service variable', () => {
  const environment = Object.fromEntries(PATHS.map((path) => [environmentName(path), 'tcp://1']));
  expect(readEnvironment(environment, PATHS).map(({ path }) => path)).toEqual(PATHS);
});

test.each([
  ['KINDRED_TIMEOUT_REQUEST_MS', /did you mean KINDRED_TIMEOUTS_REQUEST_MS\?/],
  ['KINDRED_LISTEN_HOSTS', /did you mean KINDRED_LISTEN_HOST\?/],
  ['KINDRED_CLIENT_PORT', /no such setting/],
  ['KINDRED_WHATEVER', /no such setting; unset it/],
])('reports a typo: %s', (name, message) => {
  expect(() => readEnvironment({ [name]: '7400' }, PATHS)).toThrow(message);
});

test('a node starts in a shell that has the variables of the CLI reference', () => {
  const page = readFileSync(new URL('../../docs/reference/cli.md', import.meta.url), 'utf8');
  const names = page.match(/KINDRED_[A-Z_]+/g) ?? [];
  expect(names).toContain('KINDRED_BACKUP_KEY_FILE');
  expect(() => readEnvironment(Object.fromEntries(names.map((name) => [name, 'x'])), PATHS)).not.toThrow();
});

test('rejects a value that is not valid UTF-8', () => {
  expect(() => readEnvironment({ KINDRED_STORAGE_PATH: '/data/caf\ufffd' }, PATHS)).toThrow(
    'KINDRED_STORAGE_PATH: the value is not valid UTF-8',
  );
});
