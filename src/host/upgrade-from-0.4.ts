/**
 * What this release does only for nodes, edges and commands of 0.4.0, so that a cluster upgrades node by node. 0.4.0
 * takes a peer that lacks one of these announcements for an older release, and then refuses work or degrades. Nothing
 * here is read by this release. The next release deletes this file, and the compiler then finds each use.
 */

/** Tags of service instances, by service. */
export const tagsFor040 = {
  devices: { 'removes-history': '', 'wanted-state': '' },
  /** Only a node that logs the latest values announces this. */
  deviceHolder: { 'value-checkpoints': '' },
  streamAccess: { 'knows-history': '' },
  rules: { 'holds-events': '1' },
  sinks: { backlogs: '1' },
  resources: { 'reads-variables': 'yes', 'knows-tenants': 'yes', 'compares-before': 'yes', 'keeps-graces': 'yes' },
} as const;
