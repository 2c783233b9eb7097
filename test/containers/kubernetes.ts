/** Runs the scenarios that the arguments name, one after another. main.ts starts this file inside `with-kubelet`. */

import { Namespace } from './namespace.ts';

for (const name of process.argv.slice(2)) {
  const { run } = (await import(`./scenarios/${name}.ts`)) as { run: (shop: Namespace) => Promise<void> };
  const namespace = new Namespace(name);
  const startedMs = performance.now();
  await namespace.create();
  try {
    await run(namespace);
    console.log(`The scenario "${name}" passed in ${Math.round((performance.now() - startedMs) / 1000)} s.`);
  } catch (error) {
    console.log(await namespace.describe());
    console.log(`The scenario "${name}" failed.`, error);
    process.exitCode = 1;
  }
  await namespace.delete();
}
