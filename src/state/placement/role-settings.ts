import type { Copies } from '../../host/copies.js';
import type { PlacementRole } from './api.js';
import type { RoleSettings } from './machine/role-context.js';
import type { RoleView } from './role-view.js';

/** How a role is kept now: by its definition, the option `copies` of the node, the mode in force and the releases of its nodes. */
export function chooseSettings(
  definition: PlacementRole,
  nodeCopies: Copies | undefined,
  { nodes, strict = false }: Pick<RoleView, 'nodes' | 'strict'>,
): Pick<RoleSettings, 'copies' | 'lease' | 'confirmAlone' | 'needsTwoHosts'> {
  const { copies: wanted = nodeCopies ?? 2, lease = true, stored = true } = definition;
  const needsTwoHosts = nodeCopies !== undefined && stored && wanted > 1;
  const { confirmAlone = !needsTwoHosts } = definition;
  // An owner of an earlier release would dismiss the third replica at each handover.
  const isTwo = wanted === 3 ? [...nodes.values()].some(({ stance }) => stance === undefined) : strict;
  return { copies: isTwo ? 2 : wanted, lease: lease && !strict, confirmAlone: confirmAlone && !strict, needsTwoHosts };
}
