import type { Binding } from './discovery.js';

/** The entities of one device. What it decides depends on their set, and not on the order of their announcements. */
export class AnnouncedDevice {
  readonly bindings: Set<Binding> = new Set();
  /** What each topic of availability has said. */
  readonly #states = new Map<Binding, boolean>();
  /** By object id: how many bindings each platform has. */
  readonly #platforms = new Map<string, Map<string, number>>();

  add(binding: Binding): void {
    this.bindings.add(binding);
    this.#count(binding, 1);
  }

  delete(binding: Binding): void {
    this.bindings.delete(binding);
    this.#states.delete(binding);
    this.#count(binding, -1);
  }

  /** Of two entities with one object id, one gets its platform as a suffix: a sensor, or else the later one in the alphabet. */
  nameOf({ entity, platform, part, kind }: Binding): string {
    if (entity === '') return part ?? '';
    const others = kind === 'event' ? [] : [...(this.#platforms.get(entity)?.keys() ?? [])];
    const name = others.some((other) => rankOf(other) < rankOf(platform)) ? `${entity}_${platform}` : entity;
    return part === undefined ? name : `${name}_${part}`;
  }

  /** Whether entities of several platforms have this object id. */
  isShared(entity: string): boolean {
    return (this.#platforms.get(entity)?.size ?? 0) > 1;
  }

  setAvailable(binding: Binding, isAvailable: boolean): void {
    this.#states.set(binding, isAvailable);
  }

  /**
   * A device is available while one of its entities is. After a live message, an entity is available unless one of its topics denies it.
   * Retained messages must all confirm it, because a denial may still come. `undefined` if nothing is certain.
   */
  findAvailability(isLive: boolean): boolean | undefined {
    const entities = new Map<string, Binding[]>();
    for (const binding of this.bindings) {
      if (binding.kind !== 'availability') continue;
      const key = `${binding.platform} ${binding.entity}`;
      entities.set(key, [...(entities.get(key) ?? []), binding]);
    }
    const isAvailable = (topics: readonly Binding[]): boolean =>
      topics[0]?.needsOne === true
        ? topics.some((topic) => this.#states.get(topic) === true)
        : topics.every((topic) => this.#states.get(topic) ?? isLive);
    if ([...entities.values()].some(isAvailable)) return true;
    return [...this.#states.values()].includes(false) ? false : undefined;
  }

  #count({ kind, entity, platform }: Binding, change: number): void {
    if (kind !== 'property' && kind !== 'command') return;
    const platforms = this.#platforms.get(entity) ?? new Map<string, number>();
    const count = (platforms.get(platform) ?? 0) + change;
    if (count > 0) platforms.set(platform, count);
    else platforms.delete(platform);
    if (platforms.size > 0) this.#platforms.set(entity, platforms);
    else this.#platforms.delete(entity);
  }
}

function rankOf(platform: string): string {
  return `${Number(platform.endsWith('sensor'))}${platform}`;
}
