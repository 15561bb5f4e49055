import type { WatchedFiles } from '../../../io/nodejs/watched-files.js';
import type { BrokerRights } from '../access.js';
import type { Broker } from '../broker.js';
import type { SessionTest } from '../cluster/revoked-sessions.js';
import { type AclFile, aclFileToRights, findLostFilters, findLostWills, readAclFile, rulesToText } from './acl-file.js';
import type { ClientGate } from './client-gate.js';
import type { ClientNames } from './topic-rules.js';

/** What the ACL files of a broker act on. */
export interface AclDeps {
  readonly files: WatchedFiles;
  /** The files are read before the broker is made. */
  readonly findBroker: () => Broker | undefined;
  /** All gates of the broker, each with its file if that alone decides there. */
  readonly gates: ReadonlyMap<ClientGate, string | undefined>;
}

/** Gives a client the rights of an ACL file. */
export type AclRights = (client: ClientNames) => Required<BrokerRights>;

/** The ACL files of a broker. Clients whose rules have changed connect again, because subscriptions and wills were granted by the earlier rules. */
export class WatchedAcls {
  readonly #deps: AclDeps;
  readonly #byPath = new Map<string | undefined, AclRights>();

  constructor(deps: AclDeps) {
    this.#deps = deps;
  }

  /** Reads a file, once for all listeners. Rejects with `invalid-options`. */
  async open(path: string): Promise<AclRights> {
    const known = this.#byPath.get(path);
    if (known !== undefined) return known;
    const { files, findBroker } = this.#deps;
    let file = readAclFile('');
    const current = (): AclFile => file;
    const rights: AclRights = (client) => aclFileToRights(current, client);
    const read = (text: string): void => {
      const before = file;
      file = readAclFile(text);
      findBroker()?.endStored('will', findLostWills(before, file));
      findBroker()?.revoke(
        (client) => client.gate.defaultRights === rights && rulesToText(before, client) !== rulesToText(file, client),
        { why: 'its rights have changed', keepsSessions: true },
      );
    };
    let settled = file;
    await files.watch([path], read, () => {
      const hasLost = findLostFilters(settled, file);
      findBroker()?.endStored('session', (session) => hasLost(session) && !this.#fitsSomeListener(session));
      settled = file;
    });
    this.#byPath.set(path, rights);
    return rights;
  }

  /** A stored session does not name its listener, and it holds acknowledged messages. So it stays while it could be that of another one. */
  #fitsSomeListener(session: Parameters<SessionTest>[0]): boolean {
    return [...this.#deps.gates.values()].some((path) => {
      const rights = this.#byPath.get(path)?.(session);
      return session.filters().every(({ filter, group }) => rights?.maySubscribe(filter, group) !== false);
    });
  }
}
