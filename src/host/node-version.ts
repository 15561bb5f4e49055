import type { ServiceInstance } from '../cluster/rpc/api.js';
import { buildCommit } from '../base/build-commit.js';
import { packageVersion } from '../base/version.js';

/** The build of scalebus that a node runs. */
export interface NodeVersion {
  /** The version of scalebus. */
  readonly version: string;
  /** The commit that the package was built from. Nodes of 0.1.0, and builds from outside a clone, have none. */
  readonly commit?: string;
}

/** What an instance of a service says about its node. */
export type VersionSource = Pick<ServiceInstance, 'node' | 'epoch' | 'tags'>;

/** The service that the nodes of every release have. Its instances have the tags of their nodes. */
export const nodeServiceName = 'scalebus.node';

/** The tag with the version of a node. Earlier releases pass on tags that begin with `host.`, and otherwise ignore them. */
export const versionTag = 'host.scalebus';

/** A node of `scalebus/core` has this tag. */
export const coreTag = { name: 'host.entry', value: 'core' } as const;

/** The version of this process. */
export const ownVersion: NodeVersion = {
  version: packageVersion,
  ...(buildCommit !== undefined && { commit: buildCommit }),
};

/** One word, with the commit as the build metadata of Semantic Versioning: `0.2.0+87f39656`. */
export function versionToText({ version, commit }: NodeVersion): string {
  return commit === undefined ? version : `${version}+${commit}`;
}

/** The version of the node of an instance. All releases that lack the tag call themselves 0.1.0. */
export function readVersion({ tags }: Pick<VersionSource, 'tags'>): NodeVersion {
  const [version = '', commit] = (tags[versionTag] ?? '0.1.0').split('+');
  return commit === undefined ? { version } : { version, commit };
}

/**
 * Adds its version to each member. A member to which the answering node has no link stays without one.
 *
 * @param instances - Those of `nodeServiceName`.
 */
export function withVersions<Member extends Partial<NodeVersion> & { readonly name: string; readonly epoch?: number }>(
  members: readonly Member[],
  instances: readonly VersionSource[],
): readonly Member[] {
  const byNode = new Map(instances.map((one) => [one.node, one]));
  return members.map((member) => {
    const instance = byNode.get(member.name);
    const isSameRun = instance !== undefined && instance.epoch === member.epoch;
    return { ...member, ...(isSameRun && readVersion(instance)) };
  });
}
