import { duration, fields, secret, text } from '../../config/kinds.js';
import { optional, required } from '../../host/operations/inputs.js';
import { defineOperation } from '../../host/operations/operation.js';
import type { OwnRequest } from '../own-request.js';
import { tokenRights } from '../../node/logins/stored-token.js';

const dayMs = 86_400_000;

/** The addresses by which users handle their API tokens. */
export const tokenOperations = [
  defineOperation({
    summary: 'make an API token; only this answer shows it',
    input: fields({
      label: required(
        'what it is for',
        text({ pattern: /^[\w .@-]{1,100}$/, expected: 'up to 100 letters, digits and ._@-' }),
      ),
      lifeMs: optional('time until it expires, up to 366d', duration({ usual: '30d', most: 366 * dayMs })),
      rights: optional('as in a role; all rights of its maker unless given', tokenRights),
      password: optional(
        'your password; without it, a token makes one that ends with it, and a page makes none',
        secret(),
      ),
    }),
    http: 'POST /api/tokens/create',
    right: 'every-login',
    tenants: 'by-view',
    audit: ['label'],
    answer: async ({ password, ...wish }, { tokens, caller, confirmPassword }: OwnRequest) =>
      tokens.create(caller, wish, await confirmPassword(password)),
    commands: ['token create', 'login'],
  }),
  defineOperation({
    summary: 'list your tokens; with the right to manage resources, those of all users',
    http: 'GET /api/tokens',
    right: 'every-login',
    tenants: 'by-view',
    answer: (_input, { tokens, caller }: OwnRequest) => tokens.list(caller),
    commands: ['token ls'],
  }),
  defineOperation({
    summary: 'end a token, and all that it has open',
    input: fields({
      id: required('the id of the token', text({ pattern: /^[\da-f]{12}$/, expected: 'an id of 12 characters' })),
    }),
    http: 'POST /api/tokens/revoke',
    right: 'every-login',
    tenants: 'by-view',
    audit: ['id'],
    answer: ({ id }, { tokens, caller }: OwnRequest) => tokens.revoke(caller, id),
    commands: ['token revoke', 'logout'],
  }),
];
