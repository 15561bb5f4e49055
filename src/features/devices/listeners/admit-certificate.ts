import type { Admission, ConnectAttempt } from '../api/device.ts';
import { findDeviceByName } from '../gateway/frame-items.ts';
import type { Modem } from '../network/modbus/modbus-plan.ts';

/** Admits a client as the device in its certificate: the first name of the form `product/id`. */
export function admitCertificate({ certificate }: ConnectAttempt): Admission {
  const names = certificate?.authorized === true ? certificate.names : [];
  // Skip URIs among the alternative names, such as spiffe://plant/b1, which contain a slash too.
  const user = names.find((name) => !name.includes('://') && findDeviceByName(name) !== undefined);
  if (user === undefined) return { kind: 'refused', reason: 'not-authorized' };
  return { kind: 'admitted', user, allows: ({ product, id }) => `${product}/${id}` === user && !product.includes('/') };
}

/**
 * Admits a modem if its certificate names its greeting, which is the `user`, or one of its units. The options of the
 * listener then decide which devices it carries.
 */
export function admitModem(modems: readonly Modem[], { user = '', certificate }: ConnectAttempt): Admission {
  const units = modems.find(({ name }) => name === user)?.units ?? [];
  const ownNames = new Set([user, ...units.map(({ device }) => `${device.product}/${device.id}`)]);
  const isNamed =
    certificate?.authorized === true && certificate.names.some((name) => name !== '' && ownNames.has(name));
  return isNamed ? { kind: 'admitted', allows: () => true } : { kind: 'refused', reason: 'not-authorized' };
}
