/** Extracts the previous release, and replaces its server with the current one. Its tests, clients, stubs and CLI stay as they were. */
import { appendFile, mkdir, rename, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { createClient } from 'nice-grpc';
import { softwareVersion } from '../../src/config/software-version.ts';
import { TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import type * as LocalNodes from '../../test/support/clusters/local-nodes.ts';
import type * as RealClusters from '../../test/support/clusters/real-cluster.ts';
import type { ObservedNode } from '../../test/support/clusters/settled.ts';
import { root } from '../command.ts';
import { extractFromRelease, previousCommit } from '../releases.ts';

const current = (path: string): string => JSON.stringify(pathToFileURL(join(root, path)).href);

/** The files through which a release's tests start nodes, and their replacements. */
const replacements: Readonly<Record<string, string>> = {
  'src/main.ts': `const startsNodes = ['server', 'dev', 'test-server'].includes(process.argv[2]);
// The upgrade step for scripts that start a disposable cluster, and don't run "kindred cluster init".
if (process.argv[2] === 'server') process.env.KINDRED_INITIAL_CLUSTER_STATE ??= 'new';
// The upgrade step for an open cluster that other hosts can reach. A test names such a host under the reserved domain "invalid".
if (process.argv.some((word) => word.includes('.invalid:'))) process.env.KINDRED_INSECURE = 'true';
await import(startsNodes ? ${current('bin/kindred.js')} : './released-main.ts');
`,
  'test/support/clusters/local-nodes.ts': `import { clientsOf } from '../grpc/client-port.ts';
import { localNodesWith } from ${current('tools/released-tests/local-nodes.ts')};
export * from ${current('test/support/clusters/local-nodes.ts')};
export const { startLocalNode, startLocalNodes } = localNodesWith(clientsOf);
export const quickGossip = { interval_ms: 100 };
`,
  // A test imitates a full node by mocking these two classes.
  'src/grpc-server/admission.ts': `export * from ${current('src/grpc-server/admission.ts')};\n`,
  'src/grpc-server/handlers/message-sender.ts': `export * from ${current('src/grpc-server/handlers/message-sender.ts')};\n`,
  // Without a bundle, the tests run src/main.ts.
  'test/support/compile-once.ts': 'export default () => {};\n',
};

/** Makes a test fail if it finds any other way to start one of the release's own nodes. */
const disabledNode = `
Node.start = async () => {
  throw new Error('this test starts the server of the previous release');
};
`;

/** Disposing of the result deletes the folder. */
export async function withCurrentServer(): ReturnType<typeof extractFromRelease> {
  const extracted = await extractFromRelease(previousCommit, []);
  const at = (path: string): string => join(extracted.path, path);
  try {
    await rename(at('src/main.ts'), at('src/released-main.ts'));
    for (const [path, text] of Object.entries(replacements)) await writeFile(at(path), text);
    await appendFile(at('src/node/node.ts'), disabledNode);
    // Node.js finds all other packages in the current checkout.
    await mkdir(at('node_modules/.cache'), { recursive: true });
    await symlink(at('clients/typescript'), at('node_modules/kindred-db-client'));
    for (const path of ['node_modules/.bin', 'node_modules/node', 'node_modules/.cache/keyv-suite'])
      await symlink(join(root, path), at(path));
    await checkHarnesses(extracted.path);
    return extracted;
  } catch (error) {
    await extracted[Symbol.asyncDispose]();
    throw error;
  }
}

/** Imports a module of a release. The type comes from the current checkout, so use only what the releases have in common. */
export function importFrom<Module>(folder: string, path: string): Promise<Module> {
  return import(pathToFileURL(join(folder, path)).href);
}

/** Starts a node with each of the release's harnesses, and checks that both are current. */
async function checkHarnesses(folder: string): Promise<void> {
  const { RealCluster } = await importFrom<typeof RealClusters>(
    folder,
    'test/support/clusters/real-cluster.ts',
  );
  await using cluster = await RealCluster.start({ nodes: 1 });
  await requireVersion(cluster.node(0), softwareVersion);
  // A process that exits normally fills the compile cache for the nodes that the tests start.
  await cluster.node(0).kill('SIGTERM');

  const { startLocalNodes } = await importFrom<typeof LocalNodes>(
    folder,
    'test/support/clusters/local-nodes.ts',
  );
  const local = await startLocalNodes(1);
  await requireVersion(local.node('n1'), softwareVersion).finally(local.stop);
}

export async function requireVersion(
  { channel }: Pick<ObservedNode, 'channel'>,
  expected: string,
): Promise<void> {
  const { topology } = await createClient(TopologyServiceDefinition, channel).getTopology({});
  const version = topology?.nodes[0]?.version;
  if (version !== expected) throw new Error(`the server reports version ${version} instead of ${expected}`);
}
