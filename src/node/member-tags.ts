import type { NodeRpc } from '../cluster/rpc/node-rpc.ts';
import type { Unlisten } from '../base/listeners.ts';
import type { Member, MemberEvent, Membership } from '../cluster/membership/api.ts';
import { hostTagPrefix } from './options/node-tags.ts';
import { guestContract } from './guests/guest-contract.ts';

/**
 * The members of the cluster with their tags, which are key-value labels such as `zone`. Gossip does not carry tags, so
 * they are read from the instances of a built-in service that every node provides (`guestContract`). A member has no
 * tags while this node has no link to it.
 */
export class TaggedMembers {
  readonly #membership: Pick<Membership, 'members' | 'findMember' | 'listen'>;
  readonly #rpc: Pick<NodeRpc, 'instances' | 'listen'>;

  constructor(
    membership: Pick<Membership, 'members' | 'findMember' | 'listen'>,
    rpc: Pick<NodeRpc, 'instances' | 'listen'>,
  ) {
    this.#membership = membership;
    this.#rpc = rpc;
  }

  members(): readonly Member[] {
    const instances = new Map(this.#rpc.instances(guestContract.name).map((one) => [one.node, one]));
    return this.#membership.members().map((member) => {
      const instance = instances.get(member.name);
      // The epoch identifies one run of a node, so the tags of an earlier run are not attributed to a restarted member.
      return instance?.epoch === member.epoch ? withTags(member, instance.tags) : member;
    });
  }

  /** Listens for member changes. The arrival of a member's application-defined tags is reported as `updated`. */
  listen(listener: (event: MemberEvent) => void): Unlisten {
    const unlistenMembers = this.#membership.listen(({ kind, member }) => {
      const instance = this.#rpc.instances(guestContract.name).find((one) => one.node === member.name);
      listener({ kind, member: instance?.epoch === member.epoch ? withTags(member, instance.tags) : member });
    });
    const unlistenTags = this.#rpc.listen(({ kind, instance }) => {
      if (kind !== 'added' || instance.service.name !== guestContract.name) return;
      const member = this.#membership.findMember(instance.node);
      const hasApplicationTags = Object.keys(instance.tags).some((name) => !name.startsWith(hostTagPrefix));
      if (member?.epoch !== instance.epoch || !hasApplicationTags) return;
      listener({ kind: 'updated', member: withTags(member, instance.tags) });
    });
    return () => {
      unlistenMembers();
      unlistenTags();
    };
  }
}

function withTags(member: Member, tags: Readonly<Record<string, string>>): Member {
  return Object.keys(tags).length === 0 ? member : { ...member, tags };
}
