import type { Command } from 'commander';
import { hasPhrase } from '../../core/released-messages.ts';
import { DiagnosticServiceDefinition, type InspectKeyResponse } from '../../gen/kindred/v1/diagnostic.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import type { Key, Version } from '../../gen/kindred/v1/types.ts';
import { nodeStateText } from '../../toolkit/client/cluster-nodes.ts';
import { asFailure, CallFailure } from '../../toolkit/client/failure.ts';
import { addKeyOptions, type KeyFlags, keyOf } from '../../toolkit/client/request-options.ts';
import {
  bodyPreview,
  dotsOf,
  keyJson,
  ReplicaNames,
  versionJson,
} from '../../toolkit/output/response-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { previewLength, type Terminal } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

export function addReplicaCommands(program: Command, context: CommandContext): void {
  addKeyOptions(
    program.command('inspect <key>').description('compare what each replica stores for a key'),
  ).action(clientAction(context, inspect));
  addKeyOptions(
    program.command('locate <key>').description('show the replicas and fallback nodes of a key'),
  ).action(clientAction(context, locate));
}

async function inspect(run: CommandRun<KeyFlags>, keyText: string): Promise<void> {
  run.key = keyText;
  const key = keyOf(keyText, run.flags);
  const ask = (includeData: boolean): Promise<InspectKeyResponse> =>
    run.client.query(DiagnosticServiceDefinition, 'inspectKey', { key, includeData });
  const withValues = await ask(true).catch(asFailure);
  const isHidden = withValues instanceof CallFailure;
  // Only the values need the permission to read.
  if (isHidden && withValues.code !== 'PERMISSION_DENIED') throw withValues;
  const response = isHidden ? await ask(false) : withValues;
  run.print(inspectJson(key, response, isHidden), inspectText(response, run.terminal, isHidden));
}

async function locate(run: CommandRun<KeyFlags>, keyText: string): Promise<void> {
  run.key = keyText;
  const key = keyOf(keyText, run.flags);
  const response = await run.client.query(TopologyServiceDefinition, 'locate', { key });
  const { token, topologyEpoch: layoutVersion } = response;
  const replicas = response.replicas.map(({ nodeId, home, state, region }) => ({
    node: nodeId,
    home,
    state: nodeStateText(state),
    region,
  }));
  const rows = replicas.map(({ node, home, state, region }, index) => [
    String(index + 1),
    node,
    ...(region === undefined ? [] : [region]),
    home ? 'replica' : 'fallback',
    state,
  ]);
  const heads = ['#', 'node', ...(replicas[0]?.region === undefined ? [] : ['region']), 'role', 'state'];
  run.print(
    { key: keyJson(key), token, layoutVersion, replicas },
    `token ${token}, map version ${layoutVersion}\n${plainTable(heads, rows)}`,
  );
}

function inspectJson(key: Key, response: InspectKeyResponse, isHidden: boolean): object {
  const json = (version: Version): object =>
    isHidden
      ? { ...versionJson(version), value: null, merged: undefined, hidden: true }
      : versionJson(version);
  return {
    key: keyJson(key),
    explanation: response.explanation,
    replicas: response.replicas.map((view) => ({
      node: view.nodeId,
      home: view.home,
      state: nodeStateText(view.state),
      versions: view.versions.map(json),
      clock: view.contextText,
      storedBytes: view.storedBytes,
      damaged: view.damaged,
      error: view.error === undefined ? null : view.error.message,
    })),
    merged: response.merged.map(json),
  };
}

function inspectText(response: InspectKeyResponse, terminal: Terminal, isHidden: boolean): string {
  const preview = (version: Version, length: number): string =>
    isHidden && version.body?.$case !== 'deleted'
      ? '(hidden)'
      : bodyPreview(version, previewLength(terminal, length));
  const names = new ReplicaNames(
    dotsOf([...response.merged, ...response.replicas.flatMap((view) => view.versions)]),
  );
  const rows = response.replicas.flatMap((view) => {
    const state = view.damaged ? 'CORRUPT' : nodeStateText(view.state);
    const head = [view.nodeId, view.home ? 'replica' : 'fallback', state, String(view.storedBytes)];
    if (view.error !== undefined) return [[...head, noResponseText(view.error.message), '']];
    if (view.versions.length === 0) return [[...head, view.storedBytes === 0 ? 'nothing' : 'no version', '']];
    return view.versions.map((version, index) => [
      ...(index === 0 ? head : ['', '', '', '']),
      names.dot(version.dot),
      preview(version, 40),
    ]);
  });
  const merged = response.merged.map((version) => `  ${names.dot(version.dot)}  ${preview(version, 60)}`);
  return [
    plainTable(['node', 'role', 'state', 'bytes', 'dot', 'value'], rows),
    merged.length === 0 ? 'merged: nothing\n' : `merged:\n${merged.join('\n')}\n`,
    `${response.explanation}\n`,
  ].join('');
}

/** Converts the server's internal call state, such as `timed-out`, to a readable reason why a replica didn't respond. */
function noResponseText(message: string): string {
  if (hasPhrase(message, 'call-not-sent')) return 'no response: unreachable';
  if (hasPhrase(message, 'call-timed-out')) return 'no response: timed out';
  if (hasPhrase(message, 'call-lost')) return 'no response: connection lost';
  return `no response: ${message}`;
}
