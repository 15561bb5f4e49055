import { rmSync } from 'node:fs';
import { duration, fields, having, list } from '../../config/kinds.ts';
import type { TokenInfo } from '../../node/logins/api-tokens.ts';
import { timeToText } from '../../base/date-text.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';
import {
  defineGroup,
  defineLocalCommand,
  defineNodeCommand,
  type CommandRuntime,
} from '../../host/commands/command.ts';
import { anyText, flag, json } from '../../host/operations/inputs.ts';
import type { FeatureEntry } from '../../host/operations/operation.ts';
import { checkEncrypted, ConsoleClient, openClient } from './console-client.ts';
import { isLocal, loginPath, readLogin, saveLogin, toConsoleUrl, defaultConsoleUrl } from './saved-login.ts';

/** A token that was just created. `missingRights` lists requested permissions that its account does not have. */
type NewToken = TokenInfo & { readonly token: string; readonly missingRights?: readonly string[] };

const requestTimeoutMs = 15_000;
const repeatable = list(anyText);

/** The flags that grant permissions. */
export const permissionFlags = {
  view: flag('--view <AREA>', 'area that it may view, or *; can be repeated, like the other permissions', repeatable),
  manage: flag('--manage <AREA>', 'area that it may change, or *', repeatable),
  publish: flag('--publish <PATTERN>', 'topics that it may publish on', repeatable),
  subscribe: flag('--subscribe <PATTERN>', 'topics that it may read', repeatable),
  request: flag('--request <PATTERN>', 'topics that it may send requests to', repeatable),
  call: flag('--call <SERVICE>', 'service that it may call, or *', repeatable),
  follow: flag('--follow <STREAM>', 'stream that it may read, or *', repeatable),
  append: flag('--append <STREAM>', 'stream that it may append to, or *', repeatable),
  start: flag('--start <JOB>', 'job that it may start, or *', repeatable),
  work: flag('--work <JOB>', 'job that it may run as a worker, or *', repeatable),
  consume: flag(
    '--consume <STREAM>',
    'stream that it may consume, one consumer such as orders/billing, or *',
    repeatable,
  ),
  provide: flag('--provide <SERVICE>', 'service that it may serve as a worker, or *', repeatable),
  join: flag('--join <GROUP>', 'group that it may join, or *', repeatable),
};

/** The commands for logins and API tokens, with which people and scripts work without the cluster key. */
export const loginCommands: readonly FeatureEntry[] = [
  defineLocalCommand({
    usage: 'login [url]',
    summary: 'log in at a console, so that commands need no key; the password comes from a prompt or standard input',
    flags: fields({
      user: flag('--user <NAME>', 'the account', having(anyText, { required: true })),
      lifeMs: flag('--expires <TIME>', 'time until the login expires', duration({ defaultValue: '12h' })),
      json,
    }),
    run: (runtime, { url = defaultConsoleUrl, user, lifeMs }) => logIn(runtime, toConsoleUrl(url), user, lifeMs),
  }),
  defineLocalCommand({ usage: 'logout', summary: 'revoke the token of the login, and delete its file', run: logOut }),
  defineGroup('token', 'create and revoke API tokens for scripts'),
  defineNodeCommand({
    usage: 'token create <label>',
    summary: 'create and print a token; without permission flags, it has all your permissions',
    flags: fields({
      lifeMs: flag('--expires <TIME>', 'time until the token expires', duration({ defaultValue: '30d' })),
      ...permissionFlags,
    }),
    run: async (runtime, { label, lifeMs, ...permissions }) => {
      const request = { label, lifeMs, ...(Object.keys(permissions).length > 0 && { rights: permissions }) };
      // A person confirms with the password. A script authenticates with `SCALEBUS_TOKEN` and has no password, so a
      // token that it creates expires no later than the script's own token.
      const isInteractiveLogin =
        runtime.readEnv('SCALEBUS_TOKEN') === undefined && readLogin(runtime.terminal.env) !== undefined;
      const password = isInteractiveLogin ? await runtime.terminal.readSecret('Your password') : undefined;
      if (password === '') {
        const remedy = 'type it at the prompt, or pipe it to standard input';
        throw new ClusterError('invalid-options', `token create needs the password of your account: ${remedy}`);
      }
      const created = await runtime.requestConsole<NewToken>('tokens/create', { ...request, password });
      runtime.print(created, created.token);
      for (const permission of created.missingRights ?? []) {
        runtime.terminal.note(`warning: --${permission} has no effect until ${created.user} has that permission too`);
      }
      const parentExpiryNote = created.parent === undefined ? '' : `, or with token ${created.parent}`;
      runtime.hint(
        `token ${created.id} ends at ${timeToText(created.expiresMs)}${parentExpiryNote}; it is not shown again`,
      );
    },
  }),
  defineNodeCommand({
    usage: 'token ls',
    summary: 'list the tokens',
    run: async (runtime) => {
      for (const one of await runtime.requestConsole<readonly TokenInfo[]>('tokens')) {
        runtime.print(one, tokenToLine(one));
      }
    },
  }),
  defineNodeCommand({
    usage: 'token revoke <id>',
    summary: 'revoke a token and close everything that it has open',
    run: async (runtime, { id }) => {
      await runtime.requestConsole('tokens/revoke', { id: idOf(id) });
      runtime.print({ revoked: idOf(id) }, `revoked ${idOf(id)}`);
    },
  }),
];

async function logIn(
  { terminal, print, hint }: CommandRuntime,
  url: string,
  user: string,
  lifetimeMs: number,
): Promise<void> {
  const path = loginPath(terminal.env);
  checkEncrypted(url, terminal.env);
  const password = await terminal.readSecret(`Password of ${user}`);
  const basic = `Basic ${btoa(String.fromCharCode(...textToBytes(`${user}:${password}`)))}`;
  const client = new ConsoleClient(url, basic, terminal);
  const { token, ...info } = await client.request<NewToken>(
    'tokens/create',
    { label: 'login', lifeMs: lifetimeMs },
    requestTimeoutMs,
  );
  saveLogin(path, { url, token });
  print({ url, ...info }, `logged in at ${url} as ${user}, until ${timeToText(info.expiresMs)}`);
  if (isLocal(url)) hint(`this applies in the current project; elsewhere, set SCALEBUS_NODE=${url}`);
}

/**
 * Revokes the saved token and deletes its file. The file stays if the console cannot be reached, because the token is
 * still valid.
 */
async function logOut({ terminal }: CommandRuntime): Promise<void> {
  const login = readLogin(terminal.env);
  if (login === undefined) return terminal.note('nobody is logged in');
  try {
    await openClient(login, terminal).request('tokens/revoke', { id: idOf(login.token) }, requestTimeoutMs);
  } catch (error) {
    // An unauthorized token has already expired or been revoked.
    if (readField(error, 'code') !== 'unauthorized') throw error;
  }
  rmSync(loginPath(terminal.env));
  return terminal.note(`logged out of ${login.url}`);
}

/** A token contains its id as the second of its `_`-separated parts. A bare id is returned unchanged. */
function idOf(tokenOrId: string): string {
  return tokenOrId.split('_')[1] ?? tokenOrId;
}

function tokenToLine({ id, user, label, expiresMs, rights }: TokenInfo): string {
  const permissionTexts =
    rights && Object.entries(rights).map(([permission, names]) => `${permission} ${String(names)}`);
  return `${id}  ${user}  ${label}  until ${timeToText(expiresMs)}  ${permissionTexts?.join('; ') ?? 'all permissions of the user'}`;
}
