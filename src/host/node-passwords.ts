import { Passwords } from '../cluster/access/passwords.js';
import { nodeScrypt } from '../io/nodejs/node-scrypt.js';
import type { HostNode } from './host-node.js';
import { perNode } from './host-of.js';

/** What makes and checks the hashes of passwords for all ways into a node. */
export const passwordsOf: (node: Pick<HostNode, 'parts'>) => Passwords = perNode(
  'passwords',
  ({ environment: { secrets, scrypt = nodeScrypt } }) => new Passwords(secrets, scrypt),
);
