import pc from 'picocolors';
import type { MemberView } from '../../host/commands/guest-node.js';
import { hostTagPrefix } from '../options/node-tags.js';

/** The members as a table for a person. Facts about their hosts are shown with `all`. */
export function membersToLines(members: readonly MemberView[], all: boolean): string[] {
  const width = Math.max(4, ...members.map((member) => member.name.length));
  const addressWidth = Math.max(7, ...members.map((member) => member.address.length));
  const head = pc.dim(`${'name'.padEnd(width)}  ${'address'.padEnd(addressWidth)}  status`);
  const rows = [...members]
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .map((member) => {
      const status = member.status === 'alive' ? pc.green(member.status) : pc.yellow(member.status);
      const notes = [...(member.self ? [pc.dim('(this node)')] : []), ...tagTexts(member, all)];
      return [member.name.padEnd(width), member.address.padEnd(addressWidth), [status, ...notes].join(' ')].join('  ');
    });
  return [head, ...rows];
}

/** The tags of a member as `name=value`, with facts about its host only if `all` is true. */
export function tagTexts({ tags = {} }: Pick<MemberView, 'tags'>, all: boolean): readonly string[] {
  return Object.entries(tags)
    .filter(([name]) => all || !name.startsWith(hostTagPrefix))
    .map(([name, value]) => `${name}=${value}`);
}
