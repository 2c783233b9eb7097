/** `kindred token`: tokens with which programs and people show who they are. */

import type { Command } from 'commander';
import { AccessServiceDefinition, type AccessToken } from '../../gen/kindred/v1/access.ts';
import { timestampOf } from '../../grpc-server/protobuf-time.ts';
import { addConnectionOptions, type ConnectionFlags } from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { newToken } from '../new-token.ts';
import { parseDurationMs } from '../output/duration-text.ts';
import { timestampText } from '../output/response-text.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { plainTable } from '../output/table.ts';
import { lineColumns } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';
import { changeAccess } from './access.ts';

interface CreateFlags extends ConnectionFlags {
  readonly ttl?: string;
}

/** Adds the command to `program`. */
export function addTokenCommand(program: Command, context: CommandContext): void {
  const token = program.command('token').description('create, list and revoke access tokens');
  addCreateCommand(token, context);
  addListCommand(token, context);
  addConnectionOptions(
    token
      .command('revoke')
      .description('revoke a token')
      .argument('<id>', 'token ID from "kindred token list"'),
  ).action((id: string, flags: ConnectionFlags) =>
    changeAccess(context, flags, { $case: 'revokeToken', value: id }, `there is no token ${id} any more`),
  );
}

function addCreateCommand(token: Command, context: CommandContext): void {
  const { terminal } = context;
  addConnectionOptions(
    token
      .command('create')
      .description('create and print an access token')
      .addHelpText(
        'after',
        '\nThe cluster stores only a hash of the token, so you cannot display the token again.',
      )
      .argument('<identity>', 'identity that the token authenticates')
      .option('--ttl <duration>', 'lifetime of the token, such as 90d (default: until it is revoked)'),
  ).action((identity: string, flags: CreateFlags) => {
    const { id, text, hash } = newToken();
    return runClientCommand(
      context,
      flags,
      async (client) => {
        const ttlMs = flags.ttl === undefined ? undefined : parseDurationMs(flags.ttl, '--ttl');
        const expireTime = ttlMs === undefined ? undefined : timestampOf((Date.now() + ttlMs) * 1000);
        const value = { id, identity, createTime: undefined, expireTime, hash };
        await client.write((node) =>
          node.call(AccessServiceDefinition, 'changeAccess', {
            changes: [{ change: { $case: 'token', value } }],
          }),
        );
        terminal.out(
          flags.json === true ? `${JSON.stringify({ id, identity, token: text })}\n` : `${text}\n`,
        );
        return { exit: CLIENT_EXIT.ok };
      },
      { whenUnknown: `revoke it, and create another: ${clusterCommand(flags, 'token', 'revoke', id)}` },
    );
  });
}

function addListCommand(token: Command, context: CommandContext): void {
  const { terminal } = context;
  addConnectionOptions(token.command('list').description('list all tokens without their secrets')).action(
    (flags: ConnectionFlags) =>
      runClientCommand(context, flags, async (client) => {
        const { tokens } = await client.read((node) => node.call(AccessServiceDefinition, 'getAccess', {}));
        const shown = tokens.map(tokenJson);
        const rows = shown.map((one) => [
          one.id,
          one.identity,
          one.createdAt ?? '',
          one.expiresAt ?? 'never',
        ]);
        terminal.out(
          flags.json === true
            ? `${JSON.stringify({ tokens: shown })}\n`
            : plainTable(['token', 'identity', 'created', 'expires'], rows, lineColumns(terminal)),
        );
        return { exit: CLIENT_EXIT.ok };
      }),
  );
}

function tokenJson({ id, identity, createTime, expireTime }: AccessToken) {
  return {
    id,
    identity,
    createdAt: createTime === undefined ? null : timestampText(createTime),
    expiresAt: expireTime === undefined ? null : timestampText(expireTime),
  };
}
