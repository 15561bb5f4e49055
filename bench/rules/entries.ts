/** Whom the rules bench compares with. */
import type { Entry } from '../contender.ts';

/** A handler on the same bus, and Node-RED. */
export const ruleEntries: readonly Entry[] = [
  {
    name: 'limit-handler',
    family: 'limit',
    module: 'bench/rules/child.ts',
    variant: 'handler',
    does: ['rules'],
    settings: 'a hand-written handler in a group on the same bus; its state ends with its process',
    packages: [],
  },
  {
    name: 'node-red',
    family: 'node-red',
    module: 'bench/peers/node-red.ts',
    variant: '',
    does: ['rules'],
    settings: 'embedded, without editor, network and topic matching; one function node, context in memory',
    packages: ['node-red'],
  },
];
