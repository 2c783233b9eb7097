/** Generates the commands and options of docs/reference/cli.md from the help texts of the commander program. */

import type { Command, Option } from 'commander';
import { buildProgram } from '../../src/cli/commands.ts';
import { OWN_OPTIONS } from '../../src/cli/help.ts';
import { processTerminal } from '../../src/toolkit/output/terminal.ts';
import { paragraph, table } from './markdown.ts';

/** A command that has at least this many options in common with an earlier one links to it instead of repeating them. */
const repeatedOptionsMin = 3;

export async function cliReference(): Promise<string[]> {
  const context = { terminal: processTerminal(), exit: () => {}, runCommandLine: async () => 0 };
  const commands = subcommands(await buildProgram(context, '0'));
  const all = commands.flatMap(withSubcommands);
  const groups = Map.groupBy(commands, (command) => command.helpGroup().replace(':', ''));
  const shared = Map.groupBy(all.flatMap(sharedOptions), groupOf);
  return [
    '## Commands',
    table(
      ['Group', 'Commands'],
      [...groups].map(([group, members]) => [
        group,
        members.map((each) => link(each, each.name())).join(', '),
      ]),
    ),
    ...all.flatMap((command, index) => commandSection(command, all.slice(0, index))),
    '## Shared options',
    ...[...shared].flatMap(([group, options]) => [
      `### ${group} options`,
      table(['Option', 'Description'], [...new Map(options.map(optionRow))]),
    ]),
  ];
}

function commandSection(command: Command, earlier: readonly Command[]): string[] {
  const path = pathOf(command);
  const model = earlier.find((other) => optionsInCommon(command, other).length >= repeatedOptionsMin);
  const repeated = model === undefined ? [] : optionsInCommon(command, model);
  const rows = [
    ...command.registeredArguments
      .filter((argument) => argument.description !== '')
      .map((argument) => [`\`${argument.name()}\``, sentence(argument.description)]),
    ...ownOptions(command)
      .filter((option) => !repeated.includes(option))
      .map(optionRow),
  ];
  const groups = [...new Set(sharedOptions(command).map((option) => groupOf(option).toLowerCase()))];
  const references: string[] = [];
  if (model !== undefined) {
    const flags = new Intl.ListFormat('en').format(repeated.map(({ long }) => `\`${long}\``));
    references.push(`${flags} work as in ${link(model, pathOf(model).join(' '))}.`);
  }
  if (groups.length > 0)
    references.push(`Shared options: ${groups.map((group) => `[${group}](#${group}-options)`).join(', ')}.`);
  return [
    `#${'#'.repeat(path.length)} \`${path.join(' ')}\``,
    paragraph(sentence(command.description())),
    ...(command.registeredArguments.length > 0
      ? [`\`\`\`text\n${path.join(' ')} ${command.usage()}\n\`\`\``]
      : []),
    ...notes(command),
    ...(rows.length > 0 ? [table(['Name', 'Description'], rows)] : []),
    ...(references.length > 0 ? [paragraph(references.join(' '))] : []),
  ];
}

function pathOf(command: Command): string[] {
  return [...(command.parent === null ? [] : pathOf(command.parent)), command.name()];
}

function link(command: Command, text: string): string {
  return `[\`${text}\`](#${pathOf(command).join('-')})`;
}

function groupOf(option: Option): string {
  return (option.helpGroupHeading ?? '').replace(' options:', '');
}

function isOwn(option: Option): boolean {
  return (option.helpGroupHeading ?? OWN_OPTIONS) === OWN_OPTIONS;
}

function ownOptions(command: Command): Option[] {
  return command.options.filter((option) => !option.hidden && isOwn(option));
}

function sharedOptions(command: Command): Option[] {
  return command.options.filter((option) => !option.hidden && !isOwn(option));
}

function optionsInCommon(command: Command, other: Command): Option[] {
  const rows = ownOptions(other).map((option) => optionRow(option).join());
  return ownOptions(command).filter((option) => rows.includes(optionRow(option).join()));
}

function withSubcommands(command: Command): Command[] {
  return [command, ...subcommands(command).flatMap(withSubcommands)];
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
}: Option): [string, string] {
  const [, text = description, describedDefault] = /^(.*) \(default: (.*)\)$/.exec(description) ?? [];
  const plainDefault = String(defaultValue ?? '');
  const shownDefault =
    describedDefault ?? defaultValueDescription ?? (plainDefault === '' ? 'none' : `"${plainDefault}"`);
  const parts = [sentence(text)];
  if (argChoices !== undefined) parts.push(`Values: \`${argChoices.join('`, `')}\`.`);
  if (shownDefault !== 'none') parts.push(`Default: ${markdown(shownDefault)}.`);
  return [`\`${flags}\``, parts.join(' ')];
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
