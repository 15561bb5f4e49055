import { Passwords } from '../cluster/access/passwords.js';
import { nodeScrypt } from '../io/nodejs/node-scrypt.js';
import type { HostNode } from './host-node.js';
import { perNode } from './host-of.js';

/** Returns the node's password hasher and verifier, shared by all its entry points. */
export const passwordsOf: (node: Pick<HostNode, 'parts'>) => Passwords = perNode(
  'passwords',
  ({ environment: { secrets, scrypt = nodeScrypt } }) => new Passwords(secrets, scrypt),
);
