/**
 * Runs the commands and TypeScript samples of the guides in docs/develop and their reference pages, in page order, against one cluster.
 *
 * A `ts` block that starts with `// name.ts` is a module that other samples import. Every other `ts` block is a program, and the `text` block
 * after it is its output. Commands that use grpcurl are skipped where it or jq isn't installed.
 *
 * @module-tag slow
 */

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { isInstalled } from '../support/docs/installed.ts';
import { PageExamples } from '../support/docs/page-examples.ts';
import { type TranscriptStep, transcriptOf } from '../support/docs/transcript.ts';

interface Sample {
  readonly file: string;
  readonly code: string;
  readonly line: number;
  /** The expected output, or undefined if the sample is a module. */
  readonly output: readonly string[] | undefined;
}

// A page can use the buckets and keys of the pages before it. The examples of web-sessions.md are whole applications, which
// web-sessions-page.test.ts and django.test.ts run.
const guides = readdirSync(join(root, 'docs/develop'))
  .filter((name) => name.endsWith('.md') && name !== 'web-sessions.md')
  .map((name) => `develop/${name}`);
const references = ['clients', 'keys', 'linearizable', 'protocols', 'replication'].map(
  (name) => `reference/${name}.md`,
);
// The gRPC guide goes last, because it kills a node.
const last = 'develop/grpc.md';
const earlier = ['develop/linearizable.md', ...guides, ...references].filter((name) => name !== last);
const pages = [...new Set(earlier), last].map((name) => {
  const text = readFileSync(join(root, 'docs', name), 'utf8');
  return { name, text, samples: samplesOf(name, text) };
});
const samples = pages.flatMap((page) => page.samples);
const grpcGuide = readFileSync(join(root, 'docs/develop/grpc.md'), 'utf8');

let examples: PageExamples;
let project: string;

function samplesOf(name: string, text: string): Sample[] {
  const blocks = text.matchAll(/^```ts\n(.*?)^```\n(?:\n```text\n(.*?)\n```$)?/gms);
  return [...blocks].map(({ 1: code = '', 2: output, index }) => {
    const line = text.slice(0, index).split('\n').length;
    const module = /^\/\/ (\S+\.ts)\n/.exec(code)?.[1];
    if (module === undefined && output === undefined) throw new Error(`${name}:${line} shows no output`);
    return {
      file: module ?? `${name.replace('/', '-')}-${line}.ts`,
      code,
      line,
      output: output?.split('\n'),
    };
  });
}

/** Runs the gRPC guide's commands for a new project among the samples, with the repository's packages instead of newly installed ones. */
function inProject(step: TranscriptStep): TranscriptStep {
  if (!/^(npx buf generate|node shopping|cp "\$KINDRED)/.test(step.command)) return step;
  const variables = `KINDRED="${root}" PATH="${root}/node_modules/.bin:$PATH"`;
  return { ...step, command: `(cd "$PROJECT"; ${variables}; ${step.command.replace(/^npx /, '')})` };
}

function programStep({ file, line, output }: Sample): TranscriptStep[] {
  if (output === undefined) return [];
  // The test server's executable runs the first Node.js on the PATH.
  const variables = `KINDRED_BIN="${root}/bin/kindred.js" PATH="${dirname(process.execPath)}:$PATH"`;
  const command = `${variables} "${process.execPath}" --conditions=@kindred/source "$PROJECT/${file}"`;
  return [{ prompt: 'shell', command, expected: output, line }];
}

beforeAll(async () => {
  // The samples must be inside the client's package to import it by name.
  project = mkdtempSync(join(root, 'clients/typescript/.snippets-'));
  writeFileSync(join(project, 'buf.gen.yaml'), /^```yaml\n(.*?)^```/ms.exec(grpcGuide)?.[1] ?? '');
  examples = await PageExamples.start({ nodes: 3, data: './.kindred/dev' });
  for (const { file, code, line } of samples) {
    // Write the file with `examples.run`, which replaces the default ports with the test cluster's ports.
    const command = `PROJECT="${project}"; cat >"$PROJECT/${file}" <<'SAMPLE'\n${code}SAMPLE`;
    await examples.run({ prompt: 'shell', command, expected: [], line });
  }
});

afterAll(async () => {
  rmSync(project, { recursive: true, force: true });
  await examples.stop();
});

const pagesWithSteps = pages
  .map(({ name, text, samples }) => ({
    name,
    steps: [...transcriptOf(text).map(inProject), ...samples.flatMap(programStep)].sort(
      (a, b) => a.line - b.line,
    ),
  }))
  .filter(({ steps }) => steps.length > 0);

describe.each(pagesWithSteps)('$name', ({ steps }) => {
  for (const step of steps) {
    const needsGrpcurl = /grpcurl|\bkv (Get|Put)|\$READ\b/.test(step.command);
    test.skipIf(needsGrpcurl && !['grpcurl', 'jq'].every(isInstalled))(`line ${step.line}`, () =>
      examples.run(step),
    );
  }
});

test('the samples compile in a strict project', async () => {
  expect(samples.length).toBeGreaterThan(15);
  const options = [
    ...['--noEmit', '--strict', '--noUncheckedIndexedAccess', '--exactOptionalPropertyTypes'],
    ...['--skipLibCheck', '--ignoreConfig'],
    ...['--target', 'es2023', '--lib', 'es2023,esnext.disposable', '--types', 'node'],
    ...['--module', 'nodenext', '--allowImportingTsExtensions', '--customConditions', '@kindred/source'],
  ];
  const files = samples.map(({ file }) => join(project, file));
  const { output } = await runCommand(join(root, 'node_modules/.bin/tsc'), [...options, ...files], {
    timeoutMs: 280_000,
  });
  expect(output).toBe('');
});
