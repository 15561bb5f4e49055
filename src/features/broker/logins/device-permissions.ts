import { TopicOwners } from '../../../cluster/access/topic-owners.ts';
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { KeyLimit } from '../../../base/time/rate-limit.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import { loadDevices } from '../../devices/api/directory.ts';
import type { LoginPass } from '../../devices/api/login-pass.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import { listBrokerTopics } from '../../devices/api/protocol-topics.ts';
import type { BrokerRights } from '../access.ts';
import type { Login } from '../access/admitted.ts';
import { matchesWildcardParts } from '../access/owned-names.ts';
import type { LoginDeps } from './login-deps.ts';

/**
 * The topic permissions of a device that has logged in. `pass` has further information from the login for the device
 * gateway, such as how to find the device's children.
 */
export interface DeviceGrant extends Required<BrokerRights> {
  readonly pass: LoginPass | undefined;
}

const logPeriodMs = 60_000;
const loggedMax = 10_000;
/**
 * Maximum length of a topic or client id in a log line. A line of a device's log has 200 characters, and the remedy
 * must fit.
 */
const loggedLengthMax = 70;

/**
 * Decides which MQTT topics a device may use after it has logged in with a secret from the device directory, so that it
 * cannot act as another device. A device is named `product/id`, and owns the topics below that name. A device protocol
 * with other topics says which device owns each of them (`TopicOwners`). A _parent_ device may also carry the messages
 * of its _children_.
 *
 * Refusals are written to the device's log.
 */
export class DevicePermissions {
  readonly #node: HostNode;
  /** Maps protocol topics to their devices. Undefined if the broker uses only the JSON protocol. */
  readonly #owners: TopicOwners | undefined;
  readonly #ownersInTenants: TopicOwners | undefined;
  readonly #logLimit = new KeyLimit(logPeriodMs, loggedMax);

  constructor({ node, protocol }: Pick<LoginDeps, 'node' | 'protocol'>) {
    const owners = listBrokerTopics(protocol);
    this.#node = node;
    this.#owners = owners.length === 0 ? undefined : new TopicOwners(owners);
    this.#ownersInTenants = this.#owners?.forTenants();
  }

  /** Whether a user name can be the name of a device that owns topics. */
  isDevice(user: string): boolean {
    return hasOwnTopics(user) || this.#ownersOf(user)?.hasSender(toOwnName(user)) === true;
  }

  /** False for a device whose tenant may use only the JSON protocol. */
  hasProtocols(device: string): boolean {
    const tenant = findTenant(device);
    return tenant === undefined || this.#node.parts.access.findTenant(tenant)?.deviceProtocols === true;
  }

  #ownersOf(device: string): TopicOwners | undefined {
    if (!this.hasProtocols(device)) return undefined;
    return findTenant(device) === undefined ? this.#owners : this.#ownersInTenants;
  }

  /**
   * Returns the permissions of a device. They cover the topics below its name, and the topics that the protocol maps to
   * it or its children. If the protocol also has topics that all devices use, `commonTopicPermissions` grants those.
   */
  permissionsOf(
    device: string,
    pass: LoginPass | undefined,
    commonTopicPermissions?: Required<BrokerRights>,
  ): DeviceGrant {
    // Topics use the name of the device without its tenant.
    const [owners, localName] = [this.#ownersOf(device), toOwnName(device)];
    const root = hasOwnTopics(device) ? `${localName}/` : undefined;
    const isOwnTopic = (topic: string): boolean => root !== undefined && topic.startsWith(root);
    // Caches the last allowed topic, because most devices reuse one topic.
    let lastAllowedTopic: string | undefined;
    const findChild =
      owners?.mayBeParent(localName) === true
        ? (topic: string): string | undefined => (isOwnTopic(topic) ? undefined : owners.findChild(localName, topic))
        : undefined;
    return {
      // A protocol may send commands on a topic that `mayRead` does not cover, such as one that several devices share.
      // `readsCommands` lets the gateway's commands through anyway.
      pass: owners === undefined ? pass : { ...pass, readsCommands: true, findChild },
      mayPublish: (topic) => {
        if (topic === lastAllowedTopic || isOwnTopic(topic) || commonTopicPermissions?.mayPublish(topic) === true) {
          return true;
        }
        if (owners?.mayPublish(localName, topic) === true) {
          lastAllowedTopic = topic;
          return true;
        }
        // The result is false either way. A child's topic is not logged as refused, because the message still goes to
        // the gateway, which decides on it and logs its own refusals.
        return findChild?.(topic) === undefined && this.#refuseTopic(device, 'publish on', topic, owners);
      },
      maySubscribe: (filter, group) =>
        isOwnTopic(filter) ||
        commonTopicPermissions?.maySubscribe(filter, group) === true ||
        // Shared subscriptions are excluded, because a group member would take the messages of other devices.
        (group === undefined && owners?.maySubscribe(localName, filter) === true) ||
        this.#refuseTopic(device, 'subscribe to', filter, owners),
      mayRead: (topic) =>
        isOwnTopic(topic) ||
        commonTopicPermissions?.mayRead(topic) === true ||
        owners?.mayRead(localName, topic) === true,
    };
  }

  /** Wraps `login`, so that a device is refused if its product does not allow its client id. */
  withClientIds(login: Login): Login {
    return async (attempt) => {
      const admission = await login(attempt);
      if (admission.kind !== 'admitted') return admission;
      const device = admission.user ?? attempt.user ?? '';
      const { product, id } = nameToRef(device);
      const patterns = device.includes('/') ? productsOf(this.#node).find(product)?.model.clientIds : undefined;
      // The id is substituted after the split, so that a `*` in it is not a wildcard.
      const toLiterals = (pattern: string): string[] =>
        pattern.split('*').map((part) => part.split('{device}').join(id));
      // A product without patterns allows every client id.
      if (patterns?.some((pattern) => matchesWildcardParts(toLiterals(pattern), attempt.clientId)) !== false) {
        return admission;
      }
      const clientId = attempt.clientId.slice(0, loggedLengthMax);
      this.#log(device, 'id', `its client id ${clientId} is not allowed; change it, or clientIds of its product`);
      return { kind: 'refused', reason: 'not-authorized' };
    };
  }

  #refuseTopic(device: string, action: string, topic: string, owners: TopicOwners | undefined): false {
    const alternative =
      findTenant(device) === undefined
        ? ', or map this one to it in a profile'
        : ', or ask the operator for a profile and for deviceProtocols: true in the tenant';
    const remedy =
      owners?.claims(topic) === true
        ? 'it is for another device, and a parent needs viaProduct in the profile'
        : `use a topic below its product/id${alternative}`;
    this.#log(device, action, `it may not ${action} ${topic.slice(0, loggedLengthMax)}; ${remedy}`);
    return false;
  }

  #log(device: string, kind: string, message: string): void {
    const { clock, logger } = this.#node.parts;
    if (!this.#logLimit.take(`${kind} ${device}`, clock.now())) return;
    loadDevices(this.#node).then(
      ({ host }) => host.log(nameToRef(device), 'refused', message),
      (error: unknown) => logger.debug('a refusal did not reach the log of its device', { device, error }),
    );
  }
}

/**
 * Whether the topics below `product/id/` belong to this device alone. The topics of a device named `boiler/b1/command`
 * would also be topics of `boiler/b1`.
 */
function hasOwnTopics(device: string): boolean {
  return /^[^/+#$]+\/[^/+#]+$/.test(device);
}
