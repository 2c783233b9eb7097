import { Status as Code, createServer, ServerError } from 'nice-grpc';
import { expect, onTestFinished, test } from 'vitest';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { AccessServiceDefinition, type ChangeAccessRequest } from '../../gen/kindred/v1/access.ts';

const unknown = new ServerError(Code.ABORTED, 'it may have taken effect');

/** Runs the command against a node whose first changes fail, and whose map advances by `step` with each change. */
async function setIdentity(step: number, ...failures: ServerError[]) {
  let mapNumber = 2;
  const versions: (number | undefined)[] = [];
  const server = createServer();
  onTestFinished(() => server.forceShutdown());
  const { getAccess, changeAccess } = AccessServiceDefinition.methods;
  server.add(
    { ...AccessServiceDefinition, methods: { getAccess, changeAccess } },
    {
      getAccess: async () => ({ mapNumber }),
      async changeAccess({ ifMapNumber }: ChangeAccessRequest) {
        versions.push(ifMapNumber);
        mapNumber += step;
        if (failures.length > 0) throw failures.shift();
        return { mapNumber };
      },
    },
  );
  const endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
  return { ...(await runCommandLine(endpoint, ['access', 'identity', 'ann', '--role', 'reader'])), versions };
}

test('a change that other changes have overtaken is retried on the new rules', async () => {
  expect(await setIdentity(2, unknown)).toMatchObject({
    code: 0,
    out: 'identity ann: reader\n',
    versions: [2, 4],
  });
});

test('a change that can still take effect is not retried', async () => {
  expect(await setIdentity(0, unknown)).toMatchObject({
    err: expect.stringContaining(unknown.details),
    versions: [2],
  });
});

test('the outcome stays unknown if the retry is rejected', async () => {
  const rejection = new ServerError(Code.INVALID_ARGUMENT, 'the role does not exist');
  expect(await setIdentity(2, unknown, rejection)).toMatchObject({
    err: expect.stringContaining(unknown.details),
    versions: [2, 4],
  });
});
