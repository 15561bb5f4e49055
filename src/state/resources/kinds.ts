import { createHash } from 'node:crypto';
import type { LiveAccess } from '../../cluster/access/live-access.js';
import { ClusterError } from '../../core/errors.js';
import type { FixedAccess } from '../../cluster/access/api.js';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.js';
import { resolveAccess, type Role } from '../../cluster/access/options.js';
import type { FeatureHost } from '../../host/feature.js';
import { streams } from '../streams/feature.js';

const keySources = { hash: (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest() };

/** The kinds `account` and `role`, with the fields of the options `accounts` and `roles`. */
export function createKinds(host: FeatureHost<{ readonly access: LiveAccess }>): Record<string, ResourceKind> {
  const { access } = host.options;
  const roles = new Map<string, Role>();
  const accounts = new Map<string, ResourceDocument>();
  const setAccount = (document: ResourceDocument): void => {
    accounts.set(document.name, document);
    access.set(document.name, toAccess(document, roles));
  };
  const setRole = (name: string, rights: Role | undefined): void => {
    if (rights === undefined) roles.delete(name);
    else roles.set(name, rights);
    for (const document of accounts.values()) if (rolesOf(document).includes(name)) setAccount(document);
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
      toAccess(document, roles);
    },
    needs: (document) => rolesOf(document).map((name) => `role/${name}`),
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
    // Patterns are checked when an account has them.
    check: ({ name, texts }) =>
      void resolveAccess({ trial: { key: new Uint8Array(32), roles: [name] } }, { [name]: texts }, keySources),
    start: ({ name, texts }) => {
      setRole(name, texts);
      return { update: (next) => setRole(name, next.texts), stop: () => setRole(name, undefined) };
    },
  };
  return { account, role };
}

/** A role that does not select this node gives no rights here. */
function toAccess(document: ResourceDocument, roles: ReadonlyMap<string, Role>): FixedAccess {
  const { name, texts, fields, files } = document;
  const typed = texts['key'];
  // A file ends with a line break, which is not part of the key.
  const key = typeof typed === 'string' && files.has(typed) ? String(fields['key']).trim() : typed;
  if (typeof key !== 'string' || key.length < 16) {
    throw new ClusterError('invalid-options', 'key: give a text of at least 16 characters');
  }
  const own = Object.fromEntries(rolesOf(document).map((role) => [role, roles.get(role) ?? {}]));
  return resolveAccess({ [name]: { ...texts, key } }, own, keySources);
}

function rolesOf({ texts: { roles } }: ResourceDocument): readonly string[] {
  return Array.isArray(roles) ? roles.map(String) : [];
}
