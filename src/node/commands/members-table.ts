import pc from 'picocolors';
import type { MemberView } from '../../host/commands/guest-node.ts';
import { versionToText } from '../../host/node-version.ts';
import { hostTagPrefix } from '../options/node-tags.ts';

/**
 * Formats the output of `scalebus members` as a table. Host tags, which describe the machine, are shown only with
 * `all`.
 */
export function membersToLines(members: readonly MemberView[], all: boolean): string[] {
  const width = Math.max(4, ...members.map((member) => member.name.length));
  const addressWidth = Math.max(7, ...members.map((member) => member.address.length));
  const statusWidth = Math.max(6, ...members.map((member) => member.status.length));
  // The version comes after the status, because scripts count the columns.
  const titles = ['name'.padEnd(width), 'address'.padEnd(addressWidth), 'status'.padEnd(statusWidth), 'version'];
  const rows = [...members]
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .map((member) => {
      const status = (member.status === 'alive' ? pc.green : pc.yellow)(member.status.padEnd(statusWidth));
      const version = member.version === undefined ? 'unknown' : versionToText({ ...member, version: member.version });
      const notes = [...(member.self ? [pc.dim('(this node)')] : []), ...formatTags(member, all)];
      return [
        member.name.padEnd(width),
        member.address.padEnd(addressWidth),
        status,
        [version, ...notes].join(' '),
      ].join('  ');
    });
  return [pc.dim(titles.join('  ')), ...rows];
}

/** Formats the tags of a member as `name=value`. Host tags are included only if `all` is true. */
export function formatTags({ tags = {} }: Pick<MemberView, 'tags'>, all: boolean): readonly string[] {
  return Object.entries(tags)
    .filter(([name]) => all || !name.startsWith(hostTagPrefix))
    .map(([name, value]) => `${name}=${value}`);
}
