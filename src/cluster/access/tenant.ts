/**
 * The settings of a tenant, which is a customer who shares the cluster and sees nothing of the others. The *operator*
 * runs the cluster, and defines each tenant in a resource of the kind `tenant`.
 */
import type { Resolved } from '../../config/field.ts';
import { boolean, count, fields, list, size, text } from '../../config/kinds.ts';
import { type Payer, type Quotas, quotaNames } from './machine/quotas.ts';
import { quotaFields } from './quota-fields.ts';
import { toClusterName } from '../../base/tenant-names.ts';

/** Default of `ruleBytesMax`. */
export const defaultRuleBytes = 64 * 1024 * 1024;

/** Default of `fileBytesMax`. */
export const defaultFileBytes = 256 * 1024 * 1024;

/** Maximum number of histories per tenant. Together they get as much heap as one history of the operator. */
export const tenantHistoriesMax = 4;

/** The fields of the kind `tenant`. */
export const tenantFields = fields({
  /** Resource limits on each node, shared by all logins of the tenant. */
  quotas: quotaFields,
  /** The web and mail servers that its rules and receivers may reach, each as an origin such as `https://hooks.example.com`. @defaultValue none */
  allowedOrigins: list(
    text({
      pattern: /^(?:https?|smtps?):\/\/[a-z\d.:[\]-]+$/,
      expected: 'a scheme and a host in small letters, perhaps with a port, such as https://hooks.example.com',
    }),
    { expected: "an array of strings, such as ['https://hooks.example.com']" },
  ),
  /**
   * Whether the tenant's devices can also use the broker's profiles and the ThingsBoard protocol. Otherwise their
   * topics are ordinary MQTT topics.
   * @defaultValue `false`
   */
  deviceProtocols: boolean(),
  /** Maximum number of registered devices in the whole cluster. @defaultValue no limit */
  registeredDevicesMax: count({ min: 0 }),
  /** Maximum size of each of the tenant's streams. */
  streamBytesMax: size({ defaultValue: '256MiB' }),
  /** Maximum total size of the tenant's files and uploads. @defaultValue `256MiB` */
  fileBytesMax: size({ min: 0 }),
  /** Maximum memory for the tenant's rules on each node, including keys, windows, and pending events and steps. */
  ruleBytesMax: size({ defaultValue: '64MiB', min: 65_536 }),
});

/** The reason why a tenant is blocked. */
export type TenantPhase = 'suspended' | 'removing';

/** A customer with its own namespace for names and topics. */
export interface Tenant extends Resolved<typeof tenantFields> {
  readonly name: string;
  /** Set while the tenant is blocked. */
  readonly phase?: TenantPhase | undefined;
}

/**
 * Returns the `Payer` for a login of a tenant, which says whose quotas its resource usage counts against. The usage
 * counts against the quotas of the tenant, and also against those of the login itself.
 */
export function toTenantPayer(tenant: Pick<Tenant, 'name' | 'quotas'>, loginPayer: Payer | undefined): Payer {
  // To save work, entry points count a resource only if the top-level payer has a quota for it. A quota that only the
  // login has would thus be ignored, so give the tenant an infinite one in that case.
  const unlimitedQuotas = [...Object.values(quotaNames), 'messageBytesMax' as const]
    .filter((name) => loginPayer?.quotas[name] !== undefined)
    .map((name) => [name, Number.POSITIVE_INFINITY]);
  const quotas: Quotas = { ...Object.fromEntries(unlimitedQuotas), ...tenant.quotas };
  // The owner is the tenant's name prefix without its final dot, such as `tenant--acme`.
  return { owner: toClusterName(tenant.name, '').slice(0, -1), tenant: tenant.name, quotas, part: loginPayer };
}
