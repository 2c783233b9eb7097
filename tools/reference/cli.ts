/** Generates the commands and options of docs/reference/cli.md from the help texts of the commander program. */

import { Command, type Option } from 'commander';
import { buildProgram } from '../../src/cli/commands.ts';
import {
  addConditionOptions,
  addConnectionOptions,
  addKeyOptions,
  addWriteOptions,
} from '../../src/toolkit/client/request-options.ts';
import { processTerminal } from '../../src/toolkit/output/terminal.ts';
import { paragraph, table } from './markdown.ts';

interface OptionGroup {
  readonly name: string;
  readonly options: readonly Option[];
}

/** The page lists these options once instead of under every command that accepts them. */
function sharedGroups(): OptionGroup[] {
  const adders = {
    connection: addConnectionOptions,
    key: addKeyOptions,
    write: addWriteOptions,
    condition: addConditionOptions,
  };
  const groups: OptionGroup[] = [];
  for (const [name, add] of Object.entries(adders)) {
    groups.push({ name, options: without(add(new Command()).options, groups) });
  }
  return groups;
}

export async function cliReference(): Promise<string[]> {
  const context = { terminal: processTerminal(), exit: () => {}, runCommandLine: async () => 0 };
  const commands = subcommands(await buildProgram(context, '0'));
  const groups = sharedGroups();
  return [
    '## Commands',
    table(
      ['Command', 'Description'],
      commands.map((command) => [
        `[\`${command.name()}\`](#kindred-${command.name()})`,
        sentence(command.description()),
      ]),
    ),
    ...commands.flatMap((command) => commandSection(command, `kindred ${command.name()}`, '###', groups)),
    '## Shared options',
    ...groups.flatMap(({ name, options }) => [
      `### ${capitalized(name)} options`,
      table(['Option', 'Description'], options.map(optionRow)),
    ]),
  ];
}

function commandSection(command: Command, name: string, heading: string, all: OptionGroup[]): string[] {
  const options = command.options.filter((option) => !option.hidden);
  const groups = all.filter((group) => group.options.every((option) => includes(options, option)));
  const rows = [
    ...command.registeredArguments
      .filter((argument) => argument.description !== '')
      .map((argument) => [`\`${argument.name()}\``, sentence(argument.description)]),
    ...without(options, groups).map(optionRow),
  ];
  const links = groups.map((group) => `[${group.name}](#${group.name}-options)`);
  return [
    `${heading} \`${name}\``,
    paragraph(sentence(command.description())),
    `\`\`\`text\n${name} ${command.usage()}\n\`\`\``,
    ...notes(command),
    ...(rows.length > 0 ? [table(['Argument or option', 'Description'], rows)] : []),
    ...(links.length > 0
      ? [paragraph(`This command accepts the ${new Intl.ListFormat('en').format(links)} options.`)]
      : []),
    ...subcommands(command).flatMap((child) =>
      commandSection(child, `${name} ${child.name()}`, `${heading}#`, all),
    ),
  ];
}

function subcommands(command: Command): Command[] {
  return command
    .createHelp()
    .visibleCommands(command)
    .filter((child) => child.name() !== 'help');
}

/** The text that `--help` prints after the options. Commander exposes it only by printing it. */
function notes(command: Command): string[] {
  let help = '';
  command.configureOutput({
    writeOut: (text) => {
      help += text;
    },
  });
  command.outputHelp();
  const blocks = help.slice(command.helpInformation().length).trim().split('\n\n');
  return blocks
    .filter((block) => block !== '')
    .map((block) =>
      block.startsWith('Examples:')
        ? `\`\`\`sh${block.slice('Examples:'.length).replaceAll('\n  ', '\n')}\n\`\`\``
        : paragraph(markdown(block)),
    );
}

function optionRow({
  flags,
  description,
  argChoices,
  defaultValue,
  defaultValueDescription,
}: Option): string[] {
  const [, text = description, describedDefault] = /^(.*) \(default: (.*)\)$/.exec(description) ?? [];
  const plainDefault = String(defaultValue ?? '');
  const shownDefault =
    describedDefault ?? defaultValueDescription ?? (plainDefault === '' ? 'none' : `"${plainDefault}"`);
  const parts = [sentence(text)];
  if (argChoices !== undefined) parts.push(`Values: \`${argChoices.join('`, `')}\`.`);
  if (shownDefault !== 'none') parts.push(`Default: ${markdown(shownDefault)}.`);
  return [`\`${flags}\``, parts.join(' ')];
}

function without(options: readonly Option[], groups: readonly OptionGroup[]): Option[] {
  return options.filter((option) => !groups.some((group) => includes(group.options, option)));
}

function includes(options: readonly Option[], { flags, description }: Option): boolean {
  return options.some((option) => option.flags === flags && option.description === description);
}

function sentence(text: string): string {
  return `${capitalized(markdown(text))}.`;
}

function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Help texts are plain text, so this puts quoted text, options, variables, paths and settings in code spans. */
function markdown(text: string): string {
  return text.replace(
    /"([^"]+)"|(?<!\w)'([^']+)'|(?<![\w-])--[a-z][\w-]*|[^\s(]*(?:[$@=*[/_]|[a-z]\d*[.,:]\w|\d:\d)(?:\S*[^\s.,;)])?/g,
    (word, double?: string, single?: string) => `\`${double ?? single ?? word}\``,
  );
}
