import type { WatchedFiles } from '../../../io/nodejs/watched-files.ts';
import type { BrokerRights } from '../access.ts';
import type { Broker } from '../broker.ts';
import type { SessionTest } from '../cluster/revoked-sessions.ts';
import {
  type AclFile,
  aclFileToPermissions,
  findLostFilters,
  findLostWills,
  readAclFile,
  rulesToString,
} from './acl-file.ts';
import type { ClientGate } from './client-gate.ts';
import type { ClientNames } from './topic-rules.ts';

export interface AclDeps {
  readonly files: WatchedFiles;
  /** Returns `undefined` at first, because the files are read before the broker exists. */
  readonly findBroker: () => Broker | undefined;
  /**
   * The gate of each listener, which checks its logins and permissions, with the path of its ACL file. The path is
   * undefined if the listener has no such file, or has an authorizer.
   */
  readonly gates: ReadonlyMap<ClientGate, string | undefined>;
}

/** Returns a client's permissions according to one ACL file. */
export type AclPermissions = (client: ClientNames) => Required<BrokerRights>;

/**
 * Loads the ACL files of a broker and watches them for changes. Clients whose rules have changed are disconnected,
 * because their subscriptions and wills were granted under the old rules. Stored wills and persistent sessions that the
 * new rules forbid are ended.
 */
export class WatchedAcls {
  readonly #deps: AclDeps;
  readonly #byPath = new Map<string | undefined, AclPermissions>();

  constructor(deps: AclDeps) {
    this.#deps = deps;
  }

  /** Loads a file, once for all listeners that use it. Rejects with `invalid-options`. */
  async open(path: string): Promise<AclPermissions> {
    const cached = this.#byPath.get(path);
    if (cached !== undefined) return cached;
    const { files, findBroker } = this.#deps;
    let file = readAclFile('');
    const current = (): AclFile => file;
    const permissions: AclPermissions = (client) => aclFileToPermissions(current, client);
    const onFileChanged = (text: string): void => {
      const before = file;
      file = readAclFile(text);
      findBroker()?.endStored('will', findLostWills(before, file));
      findBroker()?.revoke(
        (client) =>
          client.gate.defaultPermissions === permissions &&
          rulesToString(before, client) !== rulesToString(file, client),
        { why: 'its rights have changed', keepsSessions: true },
      );
    };
    // `onFileChanged` runs on every change. The second callback runs only once the file has stopped changing, and only
    // it ends sessions. That deletes their messages for good, so it must not happen because of a half-written file.
    let stableFile = file;
    await files.watch([path], onFileChanged, () => {
      const hasForbiddenFilter = findLostFilters(stableFile, file);
      findBroker()?.endStored('session', (session) => hasForbiddenFilter(session) && !this.#fitsSomeListener(session));
      stableFile = file;
    });
    this.#byPath.set(path, permissions);
    return permissions;
  }

  /**
   * Whether any listener allows all filters of a session. A persistent session does not record through which listener
   * its client has connected, so the changed file may not be the one that applies to it. Ending it by mistake would
   * lose acknowledged messages, so it stays as long as some listener would accept it.
   */
  #fitsSomeListener(session: Parameters<SessionTest>[0]): boolean {
    return [...this.#deps.gates.values()].some((path) => {
      const permissions = this.#byPath.get(path)?.(session);
      return session.filters().every(({ filter, group }) => permissions?.maySubscribe(filter, group) !== false);
    });
  }
}
