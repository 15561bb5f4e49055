import type { Admission, ConnectAttempt } from '../api/device.ts';
import { findDeviceByName } from '../gateway/frame-items.ts';

/** Admits a client as the device in its certificate: the first name of the form `product/id`. */
export function admitCertificate({ certificate }: ConnectAttempt): Admission {
  const names = certificate?.authorized === true ? certificate.names : [];
  // Skip URIs among the alternative names, such as spiffe://plant/b1, which contain a slash too.
  const user = names.find((name) => !name.includes('://') && findDeviceByName(name) !== undefined);
  if (user === undefined) return { kind: 'refused', reason: 'not-authorized' };
  return { kind: 'admitted', user, allows: ({ product, id }) => `${product}/${id}` === user && !product.includes('/') };
}
