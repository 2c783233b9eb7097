/** The interfaces through which the benchmarks make the calls in `call.ts`. */

import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type AnyLanguage, allLanguages, type CommandLine, installOrThrow } from '../real-clients/install.ts';
import { buildSingleFile } from '../real-clients/single-file.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { Cluster } from '../targets/cluster.ts';
import { type Caller, type CallName, localCaller } from './call.ts';
import { cliCalls } from './cli.ts';
import { httpCalls } from './http.ts';

export type InterfaceName = 'stub' | AnyLanguage | 'http' | 'cli';
export const interfaceNames: readonly InterfaceName[] = ['stub', ...allLanguages, 'http', 'cli'];

const sources = { typescript: 'calls.ts', python: 'calls.py', java: 'Calls.java', rust: 'calls.rs' };
/** The names that the Go program has for its clients. */
const goClients = { go: 'kindred', stub: 'kindred-stub', etcd: 'etcd' };
let goProgram: CommandLine | undefined;

export function supports(name: InterfaceName, call: CallName): boolean {
  if (name === 'http') return call in httpCalls;
  if (name === 'cli') return call in cliCalls;
  if (call === 'import' || call === 'export') return false;
  return name !== 'stub' || (call !== 'mirror' && call !== 'update');
}

export async function openCaller(name: InterfaceName | 'etcd', cluster: Cluster): Promise<Caller> {
  const endpoints = cluster.endpoints.join(',');
  const origin = `http://${cluster.httpEndpoints?.[0]}`;
  if (name === 'http') return localCaller(httpCalls, origin);
  if (name === 'cli') return localCaller(cliCalls, { endpoints, origin });
  if (name === 'go' || name === 'stub' || name === 'etcd') {
    goProgram ??= await installOrThrow('go');
    return programCaller(name, [...goProgram, goClients[name], endpoints, 'calls']);
  }
  const command = await buildSingleFile(name, join(import.meta.dirname, sources[name]));
  return programCaller(name, [...command, endpoints]);
}

/** A program exits when a call fails, and the next call starts it again. */
function programCaller(language: string, [program, ...args]: CommandLine): Caller {
  const start = () => {
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    endWithThisProcess(child);
    return { child, lines: createInterface({ input: child.stdout })[Symbol.asyncIterator]() };
  };
  let running: ReturnType<typeof start> | undefined = start();
  return {
    async run({ name, bucket, prefix, number = 0, bytes = 0 }) {
      running ??= start();
      const { child, lines } = running;
      const request = `${name} ${bucket} ${prefix} ${number} ${bytes}`;
      if (child.exitCode === null) child.stdin.write(`${request}\n`);
      const line = await lines.next();
      if (line.done !== true) return line.value.split(' ').map(Number) as [number, number];
      running = undefined;
      throw new Error(`the ${language} program failed in "${request}"`);
    },
    [Symbol.dispose]: () => running?.child.kill('SIGKILL'),
  };
}
