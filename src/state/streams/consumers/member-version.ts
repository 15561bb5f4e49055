import type { ReceiverVersion } from '../../../cluster/bus/event-conversion.ts';
import { isEarlierVersion } from '../../../cluster/rpc/machine/versions.ts';
import type { VersionFilter } from '../machine/consumer-machine.ts';

/** The typed event with which a program consumes a stream. */
export type MemberVersion = Pick<ReceiverVersion, 'pattern' | 'version'>;

/**
 * Returns the filter of a member with a typed event, which refuses the records of later versions, because its schema
 * would drop their new fields. A definition without a version precedes all versions. The records of an earlier major
 * version pass and are left to the schema, since no upgrade could help with them.
 */
export function createVersionFilter({ pattern, version }: MemberVersion): VersionFilter {
  // Nearly all records have the header of the one before.
  let last = { header: '', isAccepted: true };
  return (header) => {
    if (header !== last.header) {
      const published = headerToVersion(header);
      // Rules and handlers may copy the headers of an event to another one, to which the version does not apply.
      const isForeign = header !== `${published} ${pattern}`;
      last = { header, isAccepted: isForeign || (version !== undefined && !isEarlierVersion(version, published)) };
    }
    return last.isAccepted;
  };
}

/** The version in the value of a `versionHeader`, without the pattern that follows it. */
export function headerToVersion(header: string): string {
  return header.split(' ', 1)[0] ?? header;
}
