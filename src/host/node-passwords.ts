import { Passwords } from '../cluster/access/passwords.ts';
import { nodeScrypt } from '../io/nodejs/node-scrypt.ts';
import type { HostNode } from './host-node.ts';
import { perNode } from './host-of.ts';

/** Returns the node's password hasher and verifier, shared by all its entry points. */
export const passwordsOf: (node: Pick<HostNode, 'parts'>) => Passwords = perNode(
  'passwords',
  ({ environment: { secrets, scrypt = nodeScrypt } }) => new Passwords(secrets, scrypt),
);
