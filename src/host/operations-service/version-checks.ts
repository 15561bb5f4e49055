import { ownVersion, readVersion, type VersionSource, versionToText } from '../node-version.ts';
import { type Finding, warnUnless } from './finding.ts';

const namesShown = 5;

/** The oldest supported major version of Node.js, as in `engines` of package.json. */
const nodejsMajorMin = 26;

/** Reports the version of this process, and warns if its Node.js is not supported. */
export function describeVersion(nodejsVersion: string = process.versions.node): Finding {
  return warnUnless(
    Number.parseInt(nodejsVersion, 10) >= nodejsMajorMin,
    'version',
    `scalebus ${versionToText(ownVersion)} on Node.js ${nodejsVersion}`,
    `install Node.js ${nodejsMajorMin} or later`,
  );
}

/**
 * Warns if the nodes of a cluster run several versions, or several commits of one version. `instances` are those of the
 * service `nodeServiceName`.
 */
export function compareVersions(instances: readonly Pick<VersionSource, 'node' | 'tags'>[]): Finding {
  const groups = new Map<string, string[]>();
  for (const instance of instances) {
    const version = versionToText(readVersion(instance));
    groups.set(version, [...(groups.get(version) ?? []), instance.node]);
  }
  // Sorted, so that every node that `scalebus doctor` queries produces the same finding, which is then printed only
  // once.
  const parts = [...groups].map(([version, names]) => `${version} on ${namesToText(names.toSorted())}`).toSorted();
  return warnUnless(
    groups.size <= 1,
    'versions in the cluster',
    parts.join('; '),
    'they work together, but finish the upgrade before you use a new feature',
  );
}

function namesToText(names: readonly string[]): string {
  const shown = names.slice(0, namesShown).join(', ');
  return names.length > namesShown ? `${shown} and ${names.length - namesShown} more` : shown;
}
