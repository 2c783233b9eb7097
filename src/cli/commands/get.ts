import { type Command, Option } from 'commander';
import { type GetResponse, KeyValueServiceDefinition } from '../../gen/kindred/v1/kv.ts';
import {
  addReadOptions,
  encodingOf,
  keyOf,
  type ReadFlags,
  readOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { quote, quoteUnlessPlain, toBase64Url } from '../../toolkit/output/bytes-text.ts';
import {
  dotsOf,
  getJson,
  ReplicaNames,
  readReportText,
  stateText,
  timestampText,
} from '../../toolkit/output/response-text.ts';
import { keyCommand } from '../../toolkit/output/suggested-command.ts';
import type { Terminal } from '../../toolkit/output/terminal.ts';
import { printVersions } from '../../toolkit/output/value-output.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

export function addGetCommand(program: Command, context: CommandContext): void {
  addReadOptions(
    program
      .command('get <key>')
      .description('read the value of a key')
      .addHelpText(
        'after',
        '\nA pipe or file receives the exact bytes of the value. If the key has siblings, the command lists\n' +
          'them with their dots and vector clocks and exits with code 5. If the key is absent, it exits with\n' +
          'code 4.',
      ),
  )
    .addOption(
      new Option(
        '--on-conflict <mode>',
        'how to handle siblings: list all of them, return the latest, or fail',
      )
        .choices(['all', 'latest', 'fail'])
        .default('all'),
    )
    .addOption(
      new Option(
        '--at <point>',
        "read from the key's history at a time such as 2027-03-02T09:00Z, an age such as 10m, or a version",
      ).conflicts(['minContext', 'fallback', 'onConflict']),
    )
    .option(
      '-v, --verbose',
      'print the content type, metadata, dot, clock, context and read report on standard error',
    )
    .action(clientAction(context, get));
}

type GetFlags = ReadFlags & { readonly verbose?: boolean; readonly at?: string };

async function get(run: CommandRun<GetFlags>, keyText: string): Promise<number> {
  const { client, flags, terminal } = run;
  run.key = keyText;
  const key = keyOf(keyText, flags);
  if (flags.at !== undefined) return await (await import('./history.ts')).getAt(run, key, flags.at);
  const response = await client.query(KeyValueServiceDefinition, 'get', {
    key,
    options: readOptionsOf(flags),
  });
  if (flags.json === true) terminal.out(`${JSON.stringify(getJson(key, response))}\n`);
  else await printGet(terminal, keyText, flags, response);
  return GET_EXIT[stateText(response.state)];
}

const GET_EXIT = {
  found: CLIENT_EXIT.ok,
  absent: CLIENT_EXIT.absent,
  conflict: CLIENT_EXIT.conflict,
  unknown: CLIENT_EXIT.failed,
} as const;

async function printGet(
  terminal: Terminal,
  keyText: string,
  flags: GetFlags,
  response: GetResponse,
): Promise<void> {
  const state = stateText(response.state);
  const [version] = response.versions;
  const names = new ReplicaNames(dotsOf(response.versions));
  if (state !== 'unknown') await printVersions(terminal, flags, response);
  switch (state) {
    case 'found':
      break;
    case 'absent':
      terminal.err('absent: the key was never written, was deleted, or has expired\n');
      break;
    case 'conflict':
      terminal.err(
        `conflict: the key has ${response.versions.length} siblings. To choose or merge them: ${keyCommand('resolve', keyText, flags)}\n` +
          `Or put the merged value yourself with --context ${toBase64Url(response.context)}\n`,
      );
      break;
    case 'unknown':
      terminal.err('the server returned a state that this version of kindred does not recognize\n');
  }
  if (flags.verbose !== true) return;
  if (state === 'found' && version !== undefined) {
    const value = version.body?.$case === 'value' ? version.body.value : undefined;
    // A piped value has no trailing newline. Write a newline to standard error, in case both streams go to the same file.
    const isRaw = value !== undefined && !terminal.outIsTerminal && encodingOf(flags) === 'text';
    if (isRaw && value.data.at(-1) !== 0x0a) terminal.err('\n');
    if (value?.contentType) terminal.err(`type     ${quoteUnlessPlain(value.contentType)}\n`);
    for (const [name, text] of Object.entries(value?.metadata ?? {}))
      terminal.err(`metadata ${quoteUnlessPlain(name)}=${quote(text)}\n`);
    terminal.err(`dot      ${names.dot(version.dot)}\nclock    ${names.clock(version)}\n`);
    if (version.writtenAt !== undefined) terminal.err(`written  ${timestampText(version.writtenAt)}\n`);
    if (version.expireTime !== undefined) terminal.err(`expires  ${timestampText(version.expireTime)}\n`);
  }
  terminal.err(`context  ${toBase64Url(response.context)}\n`);
  if (response.revision !== undefined) terminal.err(`revision ${response.revision}\n`);
  if (response.report !== undefined) terminal.err(`read     ${readReportText(response.report)}\n`);
}
