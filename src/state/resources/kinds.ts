import { createHash } from 'node:crypto';
import type { LiveAccess } from '../../cluster/access/live-access.js';
import { ClusterError } from '../../core/errors.js';
import type { FixedAccess } from '../../cluster/access/api.js';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.js';
import { type GivenAccount, resolveAccess, type Role, roleFields } from '../../cluster/access/options.js';
import type { FeatureHost } from '../../host/feature.js';
import { streams } from '../streams/feature.js';
import type { Variables } from '../../config/field.js';
import { readDocument } from '../../config/read.js';
import { simplify } from '../../config/similar-names.js';
import { isPasswordHash } from '../../cluster/access/passwords.js';
import { findLiteral } from './hash-passwords.js';
import { accountResource, configResource } from './options.js';
import { findConfigFault } from './resource-checker.js';

const keySources = { hash: (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest() };

/** The kinds `account` and `role`, with the fields of the options `accounts` and `roles`. */
export function createKinds(host: FeatureHost<{ readonly access: LiveAccess }>): Record<string, ResourceKind> {
  const { access } = host.options;
  const roles = new Map<string, Role>();
  const accounts = new Map<string, GivenAccount>();
  const setAccount = (document: ResourceDocument): void => {
    const given = readAccount(document, process.env);
    access.set(document.name, toAccess(document.name, given, roles));
    accounts.set(document.name, given);
  };
  const setRole = (name: string, rights: Role | undefined): void => {
    if (rights === undefined) roles.delete(name);
    else roles.set(name, rights);
    access.setRole(name, rights);
    for (const [user, given] of accounts) {
      if (given.roles?.includes(name)) access.set(user, toAccess(user, given, roles));
    }
  };
  const account: ResourceKind = {
    stage: 'settings',
    check: (document) => {
      if (access.fixed.accounts.has(document.name)) {
        throw new ClusterError(
          'invalid-options',
          `name: the options of the node have the account ${document.name} too`,
        );
      }
      checkAccount(document);
      checkHashed(document);
    },
    needs: (document) => (readAccount(document).roles ?? []).map((name) => `role/${name}`),
    start: async (document) => {
      // An edge with this account may connect at once, and the streams serve it.
      await host.use(streams);
      setAccount(document);
      return {
        update: setAccount,
        stop: (reason) => {
          accounts.delete(document.name);
          if (reason !== 'node-stops') access.delete(document.name);
        },
      };
    },
  };
  const role: ResourceKind = {
    stage: 'settings',
    check: checkRole,
    start: (first) => {
      const update = (document: ResourceDocument): void => setRole(first.name, readDocument(roleFields, document));
      update(first);
      return {
        update,
        // A lost right ends the stored sessions of an account, and a node that stops takes no right away.
        stop: (reason) => {
          if (reason !== 'node-stops') setRole(first.name, undefined);
        },
      };
    },
  };
  return { account, role };
}

/** The node that checks a document need not have its variable. */
function checkAccount(document: ResourceDocument): void {
  const account = readAccount(document);
  if (account.key === undefined && account.password === undefined) {
    throw new ClusterError('invalid-options', 'an account needs the field "password" or "key"');
  }
  toAccess(document.name, account, new Map());
}

/** The node that takes a document puts the hash in. An older node does not, and the password must not be stored then. */
function checkHashed({ texts }: ResourceDocument): void {
  const [, text] = Object.entries(texts).find(([name]) => simplify(name) === 'password') ?? [];
  const password = typeof text === 'string' ? findLiteral(text) : undefined;
  if (password === undefined || isPasswordHash(password)) return;
  throw new ClusterError('incompatible', 'password: it would be stored as plain text; upgrade all nodes first');
}

function checkRole(document: ResourceDocument): void {
  // Patterns are checked when an account has them.
  toAccess('trial', { ...readDocument(roleFields, document), key: new Uint8Array(32) }, new Map());
}

function readAccount(document: ResourceDocument, variables?: Variables): GivenAccount {
  const { fields, texts, files } = document;
  // White space around the text of a file is not part of the key.
  const trimmed = files.has(String(texts['key'])) ? { ...fields, key: String(fields['key']).trim() } : fields;
  return readDocument(accountResource, { ...document, fields: trimmed }, { variablePrefix: 'ACCOUNT_', variables });
}

/** A role that does not select this node gives no rights here. */
function toAccess(name: string, account: GivenAccount, roles: ReadonlyMap<string, Role>): FixedAccess {
  const own = Object.fromEntries((account.roles ?? []).map((role) => [role, roles.get(role) ?? {}]));
  return resolveAccess({ [name]: account }, own, keySources);
}

function checkConfig({ fields }: ResourceDocument): void {
  const fault = findConfigFault(fields);
  if (fault !== undefined) throw new ClusterError('invalid-options', fault);
}

/** What is known about the kinds `account`, `role` and `config` without a node. */
export const documentKinds: Record<string, DocumentKind> = {
  account: { fields: accountResource, check: checkAccount },
  role: { fields: roleFields, check: checkRole },
  config: { fields: configResource, check: checkConfig },
};
