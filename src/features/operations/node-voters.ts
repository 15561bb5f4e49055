import { ClusterError, withoutCode } from '../../base/errors.ts';
import type { HostNode } from '../../host/host-node.ts';
import type { VoterRow } from '../../host/operations-service/operations-contract.ts';
import type { NodeRegistry, Voters } from '../../state/registry/api/voters.ts';

/**
 * Lists and changes the voters for the console. It connects only to members and voters, never to an arbitrary address.
 */
export class NodeVoters {
  readonly #node: HostNode;
  readonly #registry: NodeRegistry;

  constructor(node: HostNode, registry: NodeRegistry) {
    this.#node = node;
    this.#registry = registry;
  }

  /** Lists the voters. Empty without an embedded registry. */
  async list(): Promise<readonly VoterRow[]> {
    const statuses = await (await this.#registry.load()).admin?.voters();
    return Array.from(statuses ?? [], ([address, status]) =>
      status instanceof Error
        ? { address, role: 'down', error: withoutCode(status.message) }
        : { address, role: status.role, node: status.node, term: status.term, index: status.index },
    );
  }

  async add(name: string): Promise<readonly VoterRow[]> {
    const member = this.#node.members().find((one) => one.name === name);
    if (member === undefined) throw new ClusterError('not-found', 'no member has this name; see scalebus members');
    return this.#change('add', member.address);
  }

  async remove(address: string): Promise<readonly VoterRow[]> {
    const addresses = (await this.list()).map((one) => one.address);
    if (addresses.includes(address)) return this.#change('remove', address);
    throw new ClusterError('not-found', `no voter has this address; the voters are ${addresses.join(', ') || 'none'}`);
  }

  async #change(...change: Parameters<Voters['changeVoters']>): Promise<readonly VoterRow[]> {
    const { admin } = await this.#registry.load();
    if (admin === undefined) throw new ClusterError('invalid-options', 'only the embedded registry has voters');
    await admin.changeVoters(...change);
    return this.list();
  }
}
