import { toOwnName } from '../../../base/tenant-names.ts';

/**
 * Whether `user` may take a client id from `holder`, another verified user that has a connection or a session with it.
 * Without this rule, whoever uses an id first could lock out the user whom it names.
 *
 * A user owns its name as a client id, also with a suffix as in `ann:phone`. A name can contain a colon itself, so the
 * longer name wins. The device `boiler/b1` owns `b1` too, but only against other devices: a device can choose its name
 * when it is provisioned, and must not be able to displace a service. A device loses an id that does not name it to
 * any user that is neither a device nor anonymous.
 */
export function mayTakeClientId(clientId: string, user: string = '', holder: string = ''): boolean {
  const id = toOwnName(clientId);
  const holderLength = findOwnedLength(id, holder);
  if (findOwnedLength(id, user) > holderLength) return true;
  if (!isDevice(holder) || holderLength > 0 || holder.endsWith(`/${id}`)) return false;
  return isDevice(user) ? user.endsWith(`/${id}`) : user !== '';
}

/** A device logs in as `product/id`. */
function isDevice(user: string): boolean {
  return user.includes('/');
}

/** Returns the length of the user's name if the id consists of it, with or without a suffix, and otherwise 0. */
function findOwnedLength(id: string, user: string): number {
  const name = toOwnName(user);
  return id === name || id.startsWith(`${name}:`) ? name.length : 0;
}
