/**
 * Runs what "Copy as" shows for every type of value. Each compiled language builds all its snippets as one program.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Change } from '../../src/gen/kindred/v1/kv.ts';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { root } from '../../tools/command.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';
import { consoleFlags, launchBrowser, openTab } from './browser.ts';

interface Sample {
  /** The key as the page spells it. */
  readonly key: string;
  readonly group?: string;
  readonly values?: readonly string[];
  readonly changes?: readonly Partial<Change>[];
  /** What the output must contain. */
  readonly shows: string;
  /** What the CLI prints instead. */
  readonly inCli?: string;
}

const members = { add: [Buffer.from('crimson')], remove: [] };
const register = { data: Buffer.from('violet'), contentType: '', metadata: {} };
const samples: readonly Sample[] = [
  { key: `it's "$odd" é`, values: ['apples'], shows: 'apples' },
  { key: '\\x00\\xff', group: 'copied/1', values: ['pears'], shows: 'pears', inCli: '7065617273' },
  { key: 'siblings', values: ['plums', 'figs'], shows: 'plums' },
  { key: 'counter', changes: [{ change: { $case: 'count', value: '7301' } }], shows: '7301' },
  { key: 'grow-only', changes: [{ change: { $case: 'countUp', value: '7302' } }], shows: '7302' },
  { key: 'maximum', changes: [{ change: { $case: 'atLeast', value: '7303' } }], shows: '7303' },
  { key: 'minimum', changes: [{ change: { $case: 'atMost', value: '7304' } }], shows: '7304' },
  { key: 'flag', changes: [{ change: { $case: 'flag', value: true } }], shows: 'true', inCli: 'flag on' },
  { key: 'register', changes: [{ change: { $case: 'assign', value: register } }], shows: 'violet' },
  { key: 'set', changes: [{ change: { $case: 'set', value: members } }], shows: 'crimson' },
  { key: 'two-phase', changes: [{ change: { $case: 'onceSet', value: members } }], shows: 'crimson' },
  { key: 'map', changes: [{ path: ['a', 'b'], change: { $case: 'count', value: '7305' } }], shows: '7305' },
  {
    key: 'map\\xff',
    group: 'g',
    changes: [{ path: ['a'], change: { $case: 'count', value: '7306' } }],
    shows: '7306',
  },
];

const folder = mkdtempSync(join(tmpdir(), 'kindred-snippets-'));
const clients = join(root, 'clients');
/** The snippets of each tool, in the order of the samples. */
const snippets = new Map<string, string[]>();
let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1, flags: [...consoleFlags, ...quickFlags] });
  const { keyValue, ports } = cluster.node(0);
  await using browser = await launchBrowser();
  const { page } = await openTab(browser, 'about:blank');
  for (const { key: name, group, values = [], changes } of samples) {
    const bytes = name.includes('\\x')
      ? Buffer.from(
          name.replace(/\\x(..)/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16))),
          'latin1',
        )
      : Buffer.from(name);
    const key = group === undefined ? { key: bytes } : { group: Buffer.from(group), groupKey: bytes };
    const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
    for (const text of values) await keyValue.put({ key, value: { data: Buffer.from(text) }, causality });
    if (changes !== undefined) await keyValue.update({ key, changes: [...changes] });
    const query = new URLSearchParams({ key: name, group: group ?? '' });
    await page.goto(`http://127.0.0.1:${ports.http}/console/data?${query}`);
    await page.getByRole('button', { name: 'Copy as' }).click();
    for (const tool of await page.getByRole('group', { name: 'Tool' }).getByRole('button').all()) {
      await tool.dispatchEvent('click');
      const toolName = (await tool.textContent()) as string;
      const text = (await page.getByRole('dialog').locator('pre').textContent()) as string;
      snippets.set(toolName, [...(snippets.get(toolName) ?? []), text]);
    }
  }
});

afterAll(async () => {
  await cluster?.[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true, force: true });
});

function save(path: string, text: string): void {
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), text, { mode: 0o755 });
}

async function run(file: string, ...args: string[]): Promise<string> {
  const endpoint = `127.0.0.1:${cluster.node(0).ports.client}`;
  const env = { ...process.env, KINDRED_ENDPOINT: endpoint, PATH: `${folder}/bin:${process.env['PATH']}` };
  return (await promisify(execFile)(file, args, { cwd: folder, env })).stdout;
}

/** The programs print this line after each snippet. */
const end = '-- end of snippet --';

/** Each function runs the snippets of one tool, and returns their output. */
const runners: Readonly<Record<string, (texts: readonly string[]) => Promise<string>>> = {
  curl: shell,
  grpcurl: shell,
  CLI(texts) {
    save('bin/kindred', `#!/bin/sh\nexec "${process.execPath}" "${program}" "$@"\n`);
    // The CLI prints siblings, and then exits with the code for a conflict.
    return shell(texts.map((text) => (text.endsWith(' siblings') ? `${text} || [ $? = 5 ]` : text)));
  },
  TypeScript(texts) {
    save('node_modules/kindred-db-client/package.json', '{"type":"module","main":"index.js"}');
    save('node_modules/kindred-db-client/index.js', `export * from "${clients}/typescript/src/index.ts";`);
    for (const [index, text] of texts.entries()) save(`s${index}.mts`, text);
    const calls = texts.map((_, index) => `await import("./s${index}.mts"); console.log("${end}");`);
    return run(process.execPath, '--input-type=module', '--eval', calls.join('\n'));
  },
  Python: (texts) =>
    run(
      `${clients}/python/.venv/bin/python`,
      '-c',
      texts.map((text) => `${text}\nprint("${end}")`).join('\n'),
    ),
  Go(texts) {
    const library = 'github.com/kindred-db/kindred/clients/go';
    const manifest = readFileSync(`${clients}/go/go.mod`, 'utf8').replace(/^module .*/m, 'module snippets');
    save('go/go.mod', `${manifest}\nrequire ${library} v0.0.0\nreplace ${library} => ${clients}/go\n`);
    copyFileSync(`${clients}/go/go.sum`, join(folder, 'go/go.sum'));
    for (const [index, text] of texts.entries())
      save(`go/s${index}.go`, text.replace('func main', `func s${index}`));
    const calls = texts.map((_, index) => `s${index}(); fmt.Println("${end}")`);
    save('go/main.go', `package main\nimport "fmt"\nfunc main() {\n${calls.join('\n')}\n}`);
    return run('go', 'run', '-C', 'go', '.');
  },
  async Java(texts) {
    const libraries = `${clients}/java/testee/target/lib/*`;
    for (const [index, text] of texts.entries()) save(`s${index}/Main.java`, `package s${index};\n${text}`);
    const calls = texts.map((_, index) => `s${index}.Main.main(args); System.out.println("${end}");`);
    save('All.java', `public class All { public static void main(String[] args) {\n${calls.join('\n')}\n} }`);
    await run(
      'javac',
      '-J-XX:TieredStopAtLevel=1',
      '-encoding',
      'UTF-8',
      '-proc:none',
      '-cp',
      `.:${libraries}`,
      'All.java',
    );
    return await run('java', '-XX:TieredStopAtLevel=1', '-cp', `.:${libraries}`, 'All');
  },
  async Rust(texts) {
    // An example has the same features as the client's tests, so the two share every compiled crate.
    const manifest = `--manifest-path=${clients}/rust/Cargo.toml`;
    const build = [
      'build',
      '--locked',
      '--workspace',
      '--example=quickstart',
      '--message-format=json',
      manifest,
    ];
    const built = await run('cargo', ...build);
    const libraries = ['kindred_client', 'tokio'].flatMap((name) => {
      const [, path = ''] = new RegExp(`"([^"]*/deps/lib${name}-\\w+\\.rlib)"`).exec(built) ?? [];
      return ['--extern', `${name}=${path}`, '-L', dirname(path)];
    });
    const modules = texts.map(
      (text, index) => `mod s${index} {\n${text.replace('async fn', 'pub async fn')}\n}`,
    );
    const calls = texts.map((_, index) => `s${index}::main().unwrap(); println!("${end}");`);
    save('all.rs', `${modules.join('\n')}\nfn main() {\n${calls.join('\n')}\n}`);
    await run('rustc', '--edition=2024', ...libraries, 'all.rs');
    return await run('./all');
  },
};

function shell(texts: readonly string[]): Promise<string> {
  return run('sh', '-ec', texts.map((text) => `${text}\necho '${end}'`).join('\n'));
}

test.for(Object.entries(runners))('the %s snippets print every type of value', async ([tool, runAll]) => {
  const outputs = (await runAll(snippets.get(tool) ?? [])).split(end);
  const silent = samples.flatMap(({ key, shows, inCli }, index) => {
    const output = outputs[index] ?? '';
    // Protobuf's JSON has bytes in base64.
    const encoded = { grpcurl: btoa(shows), CLI: inCli }[tool] ?? shows;
    const isShown = output.toLowerCase().includes(shows) || output.includes(encoded);
    return isShown ? [] : `${key}: ${output}`;
  });
  expect(silent).toEqual([]);
});

test('the dialog offers no tool that this file does not run', () => {
  expect([...snippets.keys()]).toEqual(Object.keys(runners));
});
