import type { Binding } from './discovery.ts';

/**
 * What Home Assistant's MQTT discovery has announced about one device. It derives the names of the device's properties
 * and commands, and whether the device is online. Both depend only on the set of entities, not on the order in which
 * they were announced.
 *
 * An entity is one function of the device, identified by a platform (its type, such as `sensor` or `switch`) and an
 * object id (such as `temperature`). A binding is one use of a topic by an entity: for a state, an event, a command or
 * its availability.
 */
export class AnnouncedDevice {
  readonly bindings: Set<Binding> = new Set();
  /** The last state of each availability topic, and the connection on which it arrived. */
  readonly #states = new Map<Binding, { readonly isAvailable: boolean; readonly connection: number }>();
  /** The availability topics of each entity. */
  readonly #availabilityBindings = new Map<string, Binding[]>();
  /** For each object id, the number of bindings per platform. */
  readonly #platforms = new Map<string, Map<string, number>>();

  add(binding: Binding): void {
    this.bindings.add(binding);
    this.#updatePlatformCount(binding, 1);
    if (binding.kind !== 'availability') return;
    this.#availabilityBindings.set(keyOf(binding), [
      ...(this.#availabilityBindings.get(keyOf(binding)) ?? []),
      binding,
    ]);
  }

  delete(binding: Binding): void {
    this.bindings.delete(binding);
    this.#states.delete(binding);
    this.#updatePlatformCount(binding, -1);
    const others = this.#availabilityBindings.get(keyOf(binding))?.filter((other) => other !== binding) ?? [];
    if (others.length > 0) this.#availabilityBindings.set(keyOf(binding), others);
    else this.#availabilityBindings.delete(keyOf(binding));
  }

  /**
   * Returns the property, event or command name of a binding: the object id, followed by the attribute if there is one,
   * as in `lamp_brightness`.
   *
   * If two entities share an object id, one gets its platform as a suffix. A switch and a sensor `power` become `power`
   * and `power_sensor`. If neither is a sensor, the suffix goes to the platform that sorts later.
   */
  nameOf({ entity: objectId, platform, part: attribute, kind }: Binding): string {
    // An empty object id marks a value of the whole device.
    if (objectId === '') return attribute ?? '';
    const others = kind === 'event' ? [] : [...(this.#platforms.get(objectId)?.keys() ?? [])];
    const name = others.some((other) => rankOf(other) < rankOf(platform)) ? `${objectId}_${platform}` : objectId;
    return attribute === undefined ? name : `${name}_${attribute}`;
  }

  /** Whether entities of several platforms have this object id. */
  isShared(objectId: string): boolean {
    return (this.#platforms.get(objectId)?.size ?? 0) > 1;
  }

  setAvailable(binding: Binding, isAvailable: boolean, connectionId: number): void {
    this.#states.set(binding, { isAvailable, connection: connectionId });
  }

  /**
   * Returns whether the device is available, or `undefined` if that is not known. It is available while any of its
   * entities is, and each entity can have several availability topics.
   * - If the message being decoded is live (`isLive`), an entity is available unless one of its topics says otherwise.
   * - If it is a retained one that the broker replays, the retained messages of the other topics may still be on their
   *   way. All topics of the entity must then have confirmed it on the current connection.
   */
  findAvailability(isLive: boolean, connectionId: number): boolean | undefined {
    const findState = (binding: Binding): boolean | undefined => {
      const state = this.#states.get(binding);
      return isLive || state?.connection === connectionId ? state?.isAvailable : undefined;
    };
    let hasUnavailable = false;
    for (const availabilityBindings of this.#availabilityBindings.values()) {
      const states = availabilityBindings.map(findState);
      // With Home Assistant's `availability_mode: any`, one topic is enough. Otherwise all must agree, and a topic
      // without a state agrees only for a live message.
      if (
        availabilityBindings[0]?.needsOne === true ? states.includes(true) : states.every((state) => state ?? isLive)
      ) {
        return true;
      }
      hasUnavailable ||= states.includes(false);
    }
    return hasUnavailable ? false : undefined;
  }

  #updatePlatformCount({ kind, entity: objectId, platform }: Binding, change: number): void {
    if (kind !== 'property' && kind !== 'command') return;
    const platforms = this.#platforms.get(objectId) ?? new Map<string, number>();
    const count = (platforms.get(platform) ?? 0) + change;
    if (count > 0) platforms.set(platform, count);
    else platforms.delete(platform);
    if (platforms.size > 0) this.#platforms.set(objectId, platforms);
    else this.#platforms.delete(objectId);
  }
}

function keyOf({ platform, entity: objectId }: Binding): string {
  return `${platform} ${objectId}`;
}

/** A sort key by which sensors come after all other platforms. */
function rankOf(platform: string): string {
  return `${Number(platform.endsWith('sensor'))}${platform}`;
}
