import type { Access } from '../../../cluster/access/api.js';
import { Principal } from '../../../cluster/access/principal.js';
import { firstRevoked, type Revocations } from '../../../cluster/access/revocations.js';
import { findTenant, toClusterName, toOwnName } from '../../../core/tenant-names.js';
import type { Devices } from '../../devices/api.js';
import { badCredentials } from '../access.js';
import { admissionToGrants, keepPass, type Login } from '../access/admitted.js';
import { hasOwnTopics } from './has-own-topics.js';
import { admitEnrolling, enrolTopicsOf } from './enrolling-client.js';

/** What the login of a tenant's device needs. `revocations` are those of the devices. */
export interface TenantDeviceDeps {
  readonly devices: Pick<Devices, 'authenticate'>;
  readonly access: Pick<Access, 'findTenant' | 'signalOfTenant'>;
  readonly revocations: Revocations;
}

/** Adds the devices of tenants to the login `devices`. Their user is the name that they have in the cluster. */
export function withTenantDevices(login: Login, { devices, access, revocations }: TenantDeviceDeps): Login {
  return async (attempt) => {
    const { user = '' } = attempt;
    const name = findTenant(user);
    if (name === undefined) return login(attempt);
    const tenant = access.findTenant(name);
    if (tenant === undefined || !hasOwnTopics(user)) return badCredentials;
    const [since, ofTenant] = [revocations.count, access.signalOfTenant(name)];
    const admission = await devices.authenticate(attempt);
    if (admission.kind === 'refused') return admission;
    const { pass } = admission;
    const revoked = firstRevoked(revocations.signalOf(user, since, pass?.secretSinceMs), ofTenant);
    const facts = { name: user, scope: { tenant }, revoked };
    if (pass?.enrol !== undefined) return admitEnrolling(facts, enrolTopicsOf(user), pass);
    const root = `${toOwnName(user)}/`;
    const isOwn = (topic: string): boolean => topic.startsWith(root);
    const grants = admissionToGrants({
      allows: ({ product, id }) => admission.allows({ product: toClusterName(name, product), id }),
      mayPublish: isOwn,
      maySubscribe: isOwn,
      mayRead: isOwn,
    });
    return { kind: 'admitted', principal: keepPass(new Principal({ ...facts, grants }), pass) };
  };
}
