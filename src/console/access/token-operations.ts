import { duration, fields, secret, text } from '../../config/kinds.ts';
import { optional, required } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import type { ConsoleOperationRequest } from '../own-request.ts';
import { type Caller, tokenActions } from '../../node/logins/caller.ts';
import { type StoredToken, tokenPermissions } from '../../node/logins/stored-token.ts';

const dayMs = 86_400_000;

/**
 * The operations with which users manage their API tokens. An API token is a secret for a script, with at most the
 * permissions of its creator. Each operation defines an HTTP route, the CLI commands that use it, its required
 * permission and its handler.
 *
 * Any authenticated user may call them (`every-login`), including the users of tenants (`by-view`). The handlers touch
 * only tokens that the caller may manage, so tenants need no further isolation.
 */
export const tokenOperations = [
  defineOperation({
    summary: 'create an API token, which appears only in this response',
    input: fields({
      label: required(
        'what it is for',
        text({ pattern: /^[\w .@-]{1,100}$/, expected: 'up to 100 letters, digits and ._@-' }),
      ),
      lifeMs: optional('time until it expires, up to 366d', duration({ defaultValue: '30d', max: 366 * dayMs })),
      rights: optional('as in a role; all permissions of its creator by default', tokenPermissions),
      password: optional(
        'your password; without it, a token makes one that ends with it, and a page makes none',
        secret(),
      ),
    }),
    http: 'POST /api/tokens/create',
    right: 'every-login',
    tenants: 'by-view',
    audit: ['label'],
    handleHttp: async (input, { tokens, caller, confirmPassword }: ConsoleOperationRequest) => {
      const { password, lifeMs, ...requested } = input;
      const created = await tokens.create(
        caller,
        { ...requested, lifetimeMs: lifeMs },
        await confirmPassword(password),
      );
      const missingRights = listMissingPermissions(caller, created.rights);
      return { ...created, ...(missingRights.length > 0 && { missingRights }) };
    },
    commands: ['token create', 'login'],
  }),
  defineOperation({
    summary: 'list your tokens; with permission to manage resources, those of all users',
    http: 'GET /api/tokens',
    right: 'every-login',
    tenants: 'by-view',
    handleHttp: (_input, { tokens, caller }: ConsoleOperationRequest) => tokens.list(caller),
    commands: ['token ls'],
  }),
  defineOperation({
    summary: 'revoke a token and close everything that it has open',
    input: fields({
      id: required('the id of the token', text({ pattern: /^[\da-f]{12}$/, expected: 'an id of 12 characters' })),
    }),
    http: 'POST /api/tokens/revoke',
    right: 'every-login',
    tenants: 'by-view',
    audit: ['id'],
    handleHttp: ({ id }, { tokens, caller }: ConsoleOperationRequest) => tokens.revoke(caller, id),
    commands: ['token revoke', 'logout'],
  }),
];

/**
 * Lists the permissions of a token that its creator certainly does not have, such as `call shop`. They are not an
 * error, because the creator may get them later.
 */
function listMissingPermissions({ principal, tenant }: Caller, permissions: StoredToken['rights']): string[] {
  // Only literal names can be checked. A wildcard pattern may be granted in part, and the names that a tenant uses
  // differ from the cluster-wide names in its permissions.
  const isLiteral = (name: string): boolean => tenant === undefined && /^[\w.-]+$/.test(name);
  return tokenActions.flatMap((action) =>
    (permissions?.[action] ?? [])
      .filter((name) => !principal.hasAny(action) || (isLiteral(name) && !principal.allows(action, name)))
      .map((name) => `${action} ${name}`),
  );
}
