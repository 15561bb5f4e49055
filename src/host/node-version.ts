import type { ServiceInstance } from '../cluster/rpc/api.ts';
import { buildCommit } from '../base/build-commit.ts';
import { packageVersion } from '../base/version.ts';

/** The build of scalebus that a node runs. */
export interface NodeVersion {
  /** The version of scalebus. */
  readonly version: string;
  /** The commit that the package was built from. A build from outside a clone has none. */
  readonly commit?: string;
}

/** The fields of a service instance that identify its node and version. */
export type VersionSource = Pick<ServiceInstance, 'node' | 'epoch' | 'tags'>;

/** A service that every node provides. Its instances carry the tags of their nodes. */
export const nodeServiceName = 'scalebus.node';

/** The tag with the version of a node. */
export const versionTag = 'host.scalebus';

/** The tag of a minimal node without features, which is created with the entry point `scalebus/core`. */
export const coreTag = { name: 'host.entry', value: 'core' } as const;

/** The version of this process. */
export const ownVersion: NodeVersion = {
  version: packageVersion,
  ...(buildCommit !== undefined && { commit: buildCommit }),
};

/** Formats a version with the commit as Semantic Versioning build metadata, such as `0.5.0+87f39656`. */
export function versionToText({ version, commit }: NodeVersion): string {
  return commit === undefined ? version : `${version}+${commit}`;
}

/** Returns the version of an instance's node. Only a simulated node has no tag, and it runs this build. */
export function readVersion({ tags }: Pick<VersionSource, 'tags'>): NodeVersion {
  const tag = tags[versionTag];
  if (tag === undefined) return ownVersion;
  const [version = '', commit] = tag.split('+');
  return commit === undefined ? { version } : { version, commit };
}

/**
 * Adds the version to each member. A member to which the responding node has no link gets none.
 *
 * @param instances - The instances of `nodeServiceName`.
 */
export function withVersions<Member extends Partial<NodeVersion> & { readonly name: string; readonly epoch?: number }>(
  members: readonly Member[],
  instances: readonly VersionSource[],
): readonly Member[] {
  const byNode = new Map(instances.map((one) => [one.node, one]));
  return members.map((member) => {
    const instance = byNode.get(member.name);
    // `epoch` changes with each start of a node. An instance of an earlier start may have another version.
    const isSameStart = instance !== undefined && instance.epoch === member.epoch;
    return { ...member, ...(isSameStart && readVersion(instance)) };
  });
}
