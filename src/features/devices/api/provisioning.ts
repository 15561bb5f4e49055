/**
 * Adds provisioning to the logins of devices. A new device presents the shared secret of its product once, and is
 * issued a password of its own. The code calls that enrolment.
 */
import { findTenant } from '../../../base/tenant-names.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { findName, nameToRef } from '../directory/device-name.ts';
import type { Provisioner } from '../provisioning/provisioner.ts';
import type { Authenticate } from './device.ts';
import { isHook, loadDevices } from './directory.ts';
import { productsOf } from './node-products.ts';
import { refuseRevoked } from './refuse-revoked.ts';

/** Imports the provisioner lazily, so that only a node that receives a provisioning request loads its code. */
export async function loadProvisioner(node: HostNode): Promise<Provisioner> {
  const module = await hostOf(node).keep('code of provisioning', () => import('../provisioning/provisioner.ts'));
  return new module.Provisioner(node, await loadDevices(node));
}

/** Checks whether a device without any credentials can be provisioned at this node. */
export function hasProvisioning(node: HostNode): boolean {
  const products = productsOf(node).all();
  return products.some(({ model, provisioning }) => provisioning !== undefined && findTenant(model.name) === undefined);
}

/**
 * Extends the directory's login to also admit the secret of a product. Such a client may not act for any device, and
 * can only request its own secret through the admission's `pass.enrol`. The caller MUST grant it no other permission,
 * so this must not wrap application hooks. `tenants` says whether the devices of tenants may be provisioned here.
 */
export function withProvisioning(
  node: HostNode,
  authenticate: Authenticate,
  tenants: 'with-tenants' | 'without-tenants',
): Authenticate {
  const products = productsOf(node);
  return async (attempt) => {
    // The request carries its proof in its body, which is checked later. Until then the client may act for no device.
    if (attempt.isEnrolling === true && hasProvisioning(node)) return { kind: 'admitted', allows: () => false };
    const name = findName(attempt.user);
    if (name === undefined || products.find(nameToRef(name).product)?.provisioning === undefined) {
      return authenticate(attempt);
    }
    const mayEnrol =
      (attempt.password?.length ?? 0) > 0 && (tenants === 'with-tenants' || findTenant(name) === undefined);
    const admission = await (mayEnrol
      ? (await loadProvisioner(node)).logIn(name, attempt, authenticate)
      : authenticate(attempt));
    // Distinct reasons would reveal to an unauthenticated client which ids exist, and which can still be provisioned
    // with the product's secret.
    const leaksDeviceId = admission.kind === 'refused' && admission.reason === 'not-authorized';
    return leaksDeviceId ? { kind: 'refused', reason: 'bad-credentials' } : admission;
  };
}

/**
 * Builds the login check of a gateway or a listener. The directory's login, unlike a custom hook, also admits the
 * secrets of products.
 */
export function openDeviceLogin(node: HostNode, authenticate: Authenticate): Authenticate {
  const check = refuseRevoked(node, authenticate);
  return isHook(node, authenticate) ? check : withProvisioning(node, check, 'without-tenants');
}
