import type { Clock } from '../core/clock.js';
import type { Logger } from '../core/logger.js';
import { changeRoutes } from './change-routes.js';
import { ClusterSample } from './cluster-sample.js';
import type { ConsoleNode } from './console-node.js';
import { errorToAnswer, jsonAnswer, textAnswer } from './error-answer.js';
import { type Answer, type ConsoleRequest, type PlainAnswer, readHeader } from './http-message.js';
import { describeRoutes } from './open-api.js';
import { type ConsoleLogin, type ConsoleUser, RequestGuard } from './request-guard.js';
import { findRoute, type Route } from './route.js';
import { viewRoutes } from './view-routes.js';

/** A file of the web page. */
export interface PageFile {
  readonly type: string;
  readonly body: Uint8Array;
  /** Its name changes with its content, so that browsers may keep it. */
  readonly isHashed: boolean;
}

/** What the console is made from. */
export interface ConsoleParts {
  readonly node: ConsoleNode;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly login: ConsoleLogin | undefined;
  /** The files of the page by name. */
  readonly page: ReadonlyMap<string, PageFile>;
}

/** Answers the HTTP requests of the console. It knows no socket. */
export class ConsoleApp {
  readonly #parts: ConsoleParts;
  readonly #guard: RequestGuard;
  readonly #routes: readonly Route[];

  constructor(parts: ConsoleParts) {
    const { node, clock, login } = parts;
    this.#parts = parts;
    this.#guard = new RequestGuard(login, clock);
    this.#routes = [...viewRoutes({ node, clock, sample: new ClusterSample(node, clock) }), ...changeRoutes(node)];
  }

  /** Never rejects. */
  async answer(request: ConsoleRequest): Promise<Answer> {
    try {
      return await this.#answer(request);
    } catch (error) {
      return errorToAnswer(error);
    }
  }

  async #answer(request: ConsoleRequest): Promise<Answer> {
    const { node } = this.#parts;
    // Probes ask by the address of a container, and have no password.
    if (request.path === '/livez') return textAnswer('ok');
    if (request.path === '/readyz') {
      const part = node.startup.parts().find(({ state }) => state !== 'ready');
      if (part !== undefined) return textAnswer(`${part.name}: ${part.state}`, 503);
      return node.state === 'running' ? textAnswer('ok') : textAnswer(`the node is ${node.state}`, 503);
    }
    const user = await this.#guard.admit(request);
    if ('status' in user) return user;
    if (request.path === '/metrics') {
      return { status: 200, type: 'text/plain; version=0.0.4; charset=utf-8', body: node.metricsText() };
    }
    return request.path.startsWith('/api/') ? this.#answerApi(request, user) : this.#answerFile(request);
  }

  #answerApi(request: ConsoleRequest, user: ConsoleUser): Answer | Promise<Answer> {
    const { method, path } = request;
    if (path === '/api/openapi.json') return jsonAnswer(describeRoutes(this.#routes));
    const found = findRoute(this.#routes, method, path);
    if ('methods' in found) {
      const allowed = found.methods.join(', ');
      if (allowed === '') return textAnswer(`there is no ${path}; /api/openapi.json lists all addresses`, 404);
      return { ...textAnswer(`${path} takes ${allowed}`, 405), headers: { allow: allowed } };
    }
    if (method === 'POST') {
      const refusal = checkChange(request, user);
      if (refusal !== undefined) return refusal;
      this.#parts.logger.info('change through the console', { user: user.name, from: request.from, path });
    }
    return found.route.run({ request, path: found.path });
  }

  #answerFile({ method, path }: ConsoleRequest): Answer {
    if (method !== 'GET' && method !== 'HEAD') return { ...textAnswer('use GET', 405), headers: { allow: 'GET' } };
    const name = path === '/' ? 'index.html' : path.slice(1);
    const file = this.#parts.page.get(name);
    if (file === undefined) return textAnswer(`there is no ${path}`, 404);
    const { type, body, isHashed } = file;
    return {
      status: 200,
      type,
      body,
      headers: isHashed ? { 'cache-control': 'public, max-age=31536000, immutable' } : {},
    };
  }
}

/** Browsers send JSON to another site only after they have asked it, and this server never agrees. */
function checkChange(request: ConsoleRequest, user: ConsoleUser): PlainAnswer | undefined {
  if (!user.mayChange) return textAnswer(`${user.name} may look at everything and change nothing`, 403);
  const type = readHeader(request, 'content-type')?.split(';')[0]?.trim().toLowerCase();
  if (type === 'application/json') return undefined;
  return textAnswer('send the header content-type: application/json', 415);
}
