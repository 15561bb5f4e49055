/**
 * Authenticates the MQTT devices of _tenants_, which are customers that share the cluster and see nothing of each
 * other. The device directory checks the secret as for any device. This file then builds a `Principal` that is confined
 * to the tenant, and that is revoked when either the device's secret or the tenant is.
 */
import type { Access } from '../../../cluster/access/api.ts';
import { Principal } from '../../../cluster/access/principal.ts';
import { firstRevoked, type Revocations } from '../../../cluster/access/revocations.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import type { Admission, Authenticate } from '../../devices/api/device.ts';
import { badCredentials, type BrokerRights } from '../access.ts';
import { admissionToGrants, attachPass, type Login, type Verdict } from '../access/admitted.ts';
import type { DevicePermissions } from './device-permissions.ts';
import { admitEnrolling, enrolTopicsOf } from './enrolling-client.ts';
import type { LoginPass } from '../../devices/api/login-pass.ts';

/** Dependencies of the login of a tenant's device. `revocations` are the revocations of devices, not of accounts. */
export interface TenantDeviceDeps {
  readonly access: Pick<Access, 'findTenant' | 'signalOfTenant'>;
  readonly revocations: Revocations;
  readonly permissions: Pick<DevicePermissions, 'isDevice'> & {
    permissionsOf(
      device: string,
      pass: LoginPass | undefined,
    ): BrokerRights & { readonly pass?: LoginPass | undefined };
  };
}

/**
 * Extends the broker's login method `devices` to the devices of tenants. Their user name is their cluster-wide name,
 * which includes the tenant. All other clients go to `login`.
 */
export function withTenantDevices(login: Login, authenticate: Authenticate, deps: TenantDeviceDeps): Login {
  return async (attempt) => {
    const { user = '' } = attempt;
    const tenantName = findTenant(user);
    if (tenantName === undefined) return login(attempt);
    if (!deps.permissions.isDevice(user)) return badCredentials;
    return admitTenantDevice(deps, tenantName, async () => {
      const admission = await authenticate(attempt);
      return admission.kind === 'refused' ? admission : { ...admission, user };
    });
  };
}

/**
 * Admits the device that `check` admits, and confines it to the tenant `name` and to its own topics. The admission MUST
 * name the device as `user`.
 */
export async function admitTenantDevice(
  { access, revocations, permissions: rights }: TenantDeviceDeps,
  name: string,
  check: () => Promise<Admission>,
): Promise<Verdict> {
  const tenant = access.findTenant(name);
  if (tenant === undefined) return badCredentials;
  // A tenant has a `phase` only while it is blocked. This test must precede `check`, which may register the device.
  if (tenant.phase !== undefined) return { kind: 'refused', reason: 'not-authorized' };
  // Taken before the check, so that a revocation during the check is noticed.
  const [revocationCount, tenantRevoked] = [revocations.count, access.signalOfTenant(name)];
  const admission = await check();
  if (admission.kind === 'refused') return admission;
  const { pass, user = '' } = admission;
  if (findTenant(user) !== name || !rights.isDevice(user)) return badCredentials;
  const revoked = firstRevoked(revocations.signalOf(user, revocationCount, pass?.secretSinceMs), tenantRevoked);
  const info = { name: user, scope: { tenant }, revoked };
  // `enrol` is set if the device has only the secret of its product, with which it may request one of its own.
  if (pass?.enrol !== undefined) return admitEnrolling(info, enrolTopicsOf(user), pass);
  const granted = rights.permissionsOf(user, pass);
  const grants = admissionToGrants({
    allows: ({ product, id }) => admission.allows({ product: toClusterName(name, product), id }),
    ...granted,
  });
  return { kind: 'admitted', user, principal: attachPass(new Principal({ ...info, grants }), granted.pass ?? pass) };
}
