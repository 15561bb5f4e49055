import { findEventErrors, findInstanceErrors, findViewErrors, type NodeView } from './node-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/node/node-checker', () => {
  const names = ['a', 'b'];
  const see = (...others: NodeView['members']): string[] =>
    findViewErrors(names, [{ name: 'a', members: [{ name: 'a', status: 'alive' }, ...others] }]);
  itAccepts('a view with all nodes', () => see({ name: 'b', status: 'alive' }));
  itRefuses('a missing member', /a sees a alive after/, () => see());
  itRefuses('a member that stays suspect', /b suspect/, () => see({ name: 'b', status: 'suspect' }));
  itAccepts('an instance on each node', () => findInstanceErrors(names, 'a', ['b', 'a']));
  itRefuses('a missing instance', /knows a as/, () => findInstanceErrors(names, 'a', ['a']));
  itRefuses('an instance that is there twice', /knows a,a/, () => findInstanceErrors(names, 'a', ['a', 'a']));
  itAccepts('an event that each node got once', () => findEventErrors(names, 'a', names));
  itRefuses('a lost event', /b got .* 0 times/, () => findEventErrors(names, 'a', ['a']));
  itRefuses('a repeated event', /b got .* 2 times/, () => findEventErrors(names, 'a', ['a', 'b', 'b']));
});
