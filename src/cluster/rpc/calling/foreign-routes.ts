import type { Link } from '../../link/api.ts';
import type { CallHead } from '../call-metadata.ts';
import type { CallRoutes, ClientMethod } from './calling-context.ts';
import { writeCompositeMetadata } from '../composite-metadata.ts';
import type { Target } from './target.ts';

/** Returns the routing tag that another RSocket server has for a method. */
export type ForeignRoute = (service: string, method: string) => string;

/**
 * Writes the metadata of calls to other RSocket servers: composite metadata with a routing tag and the media type of
 * the data.
 */
export class ForeignRoutes implements CallRoutes {
  readonly #tagOf: ForeignRoute;

  constructor(tagOf: ForeignRoute) {
    this.#tagOf = tagOf;
  }

  forget(): void {
    // Each call has complete metadata, so there is nothing to forget.
  }

  /**
   * Deadline and depth are not sent, because other servers do not know them. The caller cancels the call at its
   * deadline.
   */
  write(_target: Target, _link: Link, method: ClientMethod, { headers }: CallHead): Uint8Array {
    const tag = this.#tagOf(method.service, method.name);
    return writeCompositeMetadata({ tag, dataType: method.codec.name, headers });
  }
}
