import { createHash } from 'node:crypto';
import { badCredentials, type BrokerAdmission, type BrokerAuthenticate, nextLogin } from '../access.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import type { DeviceRef } from '../../devices/api/device.ts';
import { type Products, productsOf } from '../../devices/api/node-products.ts';
import { isSameSecret } from './password-hashes.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { devicesOf, loadDevices } from '../../devices/api/directory.ts';

const clockErrorMsMax = 300_000;

/**
 * Creates the broker's login method `jetlinks`, with which devices that were built for the JetLinks IoT platform
 * connect unchanged. The client id is the device's id, and the password is a signature made with its secret
 * `secureKey`. The credentials name no product, so the device is looked up in each product with `login: jetlinks`.
 */
export function createJetLinksLogin(node: HostNode): BrokerAuthenticate {
  const products = productsOf(node);
  return async ({ clientId: id, user = '', password }) => {
    if (password === undefined || !/\|\d{1,16}$/.test(user) || !/^[^/+#]{1,128}$/.test(id)) return nextLogin;
    const names = products.all().flatMap(({ model }) => (model.login === 'jetlinks' ? model.name : []));
    if (names.length === 0) {
      node.parts.logger.warn('a device of JetLinks cannot log in; give its product login: jetlinks', { id });
    }
    const entries = await Promise.all(names.map((product) => devicesOf(node).get({ product, id })));
    const candidateProducts = names.filter(
      (_name, index) => entries[index]?.secretNames?.includes('secureKey') === true,
    );
    const { host } = await loadDevices(node);
    for (const product of candidateProducts) {
      // If the product requires no secret, `login` admits the device without calling this callback. So record whether
      // the signature was really verified.
      const proof = { isGiven: false };
      const verdict = await host.login(
        { product, id },
        (secrets) =>
          (proof.isGiven = isJetLinksSignature(user, bytesToText(password), secrets, majorityMs(node.parts.clock))),
      );
      if (verdict === 'admitted' && proof.isGiven) return admit({ product, id }, products);
      if (verdict === 'unavailable') return { kind: 'refused', reason: verdict };
    }
    return candidateProducts.length === 0 ? nextLogin : badCredentials;
  };
}

/** The user is `secureId|timestamp`, and the password is the MD5 of `secureId|timestamp|secureKey`. */
export function isJetLinksSignature(
  user: string,
  password: string,
  { secureId, secureKey }: Readonly<Record<string, string>>,
  nowMs: number,
): boolean {
  const bar = user.lastIndexOf('|');
  const isRecent = Math.abs(Number(user.slice(bar + 1)) - nowMs) <= clockErrorMsMax;
  if (!isRecent || secureKey === undefined || user.slice(0, bar) !== secureId) return false;
  const expected = createHash('md5').update(`${user}|${secureKey}`).digest('hex');
  return isSameSecret(textToBytes(password.toLowerCase()), textToBytes(expected));
}

/**
 * Admits a device to its own topics. These topics can name only the device itself and the child devices behind it. For
 * a child, the device directory checks that this device is its parent.
 */
function admit({ product, id }: DeviceRef, products: Products): BrokerAdmission {
  // JetLinks topics may begin with a slash.
  const base = `${product}/${id}/`;
  const isOwn = (topic: string): boolean => topic.startsWith(base, topic.startsWith('/') ? 1 : 0);
  return {
    kind: 'admitted',
    user: `${product}/${id}`,
    mayPublish: isOwn,
    maySubscribe: isOwn,
    // JetLinks never sends a device its own messages.
    mayRead: (topic) =>
      isOwn(topic) && /\/(?:read|write|invoke|upgrade|state-check|disconnect|(?:time-sync|pull)\/reply)$/.test(topic),
    allows: (device) => products.find(device.product)?.model.login === 'jetlinks',
  };
}
