import { ByteWriter } from '../../../base/bytes.ts';
import { headersBytesMax } from '../../../base/limits.ts';
import { utf8Length } from '../../../base/text.ts';
import type { Link } from '../../link/api.ts';
import { type CallHead, routesMax, traceCapability, writeCallMetadata } from '../call-metadata.ts';
import type { CallRoutes, ClientMethod } from './calling-context.ts';
import type { Target, TargetRoute } from './target.ts';

/**
 * Writes the metadata of calls between nodes. A route is the service, instance and method of a call. Each link (the
 * connection to one peer) has a table of route numbers. Calls spell out (define) their route until the peer has
 * responded to one, and then send only its number.
 */
export class LinkRoutes implements CallRoutes {
  /** The routes of each link by link id, then by service, instance and method. All clients of this node share them. */
  readonly #routes = new Map<number, Map<string, TargetRoute>>();
  readonly #writer = new ByteWriter(256);

  forget(link: Link): void {
    this.#routes.delete(link.id);
  }

  write(target: Target, link: Link, method: ClientMethod, originalHead: CallHead): Uint8Array {
    const head =
      originalHead.headers === undefined
        ? originalHead
        : { ...originalHead, headers: headersFor(link, originalHead.headers) };
    const route = target.route?.link === link ? target.route : this.#findRoute(target, link, method);
    // Most calls are not nested and have no headers, so their metadata differs only in the remaining time. It is cached
    // below, and later calls with the same remaining time reuse it.
    const isCacheable = route.isKnownToPeer && head.depth <= 1 && head.headers === undefined;
    const fullRoute = { service: method.service, instanceId: target.instanceId, method: method.name };
    const routeToDefine = route.isKnownToPeer && route.number > 0 ? undefined : fullRoute;
    writeCallMetadata(
      this.#writer,
      { number: route.number, define: routeToDefine, version: link.peer.wireVersion },
      head,
    );
    const written = this.#writer.take();
    if (isCacheable && routeToDefine === undefined) {
      route.cachedMetadata = written;
      route.cachedRemainingMs = head.remainingMs;
    }
    return written;
  }

  #findRoute(target: Target, link: Link, method: ClientMethod): TargetRoute {
    let routes = this.#routes.get(link.id);
    if (routes === undefined) this.#routes.set(link.id, (routes = new Map()));
    const key = `${method.service}/${target.instanceId}/${method.name}`;
    let route = routes.get(key);
    if (route === undefined) {
      // The peer remembers at most `routesMax` routes. Further routes get the number 0, which it never stores, so each
      // call on them spells out the route again.
      const number = routes.size >= routesMax ? 0 : routes.size + 1;
      // -1 matches no remaining time, since nothing is cached yet.
      route = { link, number, isKnownToPeer: false, cachedRemainingMs: -1, cachedMetadata: undefined };
      if (number > 0) routes.set(key, route);
    }
    target.route = route;
    return route;
  }
}

type Headers = Readonly<Record<string, string>>;

/**
 * Drops the OpenTelemetry header `baggage` if it makes the headers too long for a peer without `traceCapability`. Such
 * a peer counts baggage against the ordinary size limit, and would reject the call.
 */
function headersFor({ peer }: Link, headers: Headers): Headers {
  if (peer.capabilities.has(traceCapability) || headers['baggage'] === undefined) return headers;
  let bytes = 0;
  for (const [name, value] of Object.entries(headers)) bytes += utf8Length(name) + utf8Length(value);
  if (bytes <= headersBytesMax) return headers;
  const { baggage: _, ...others } = headers;
  return others;
}
