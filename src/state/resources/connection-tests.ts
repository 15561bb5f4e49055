import { withYaml } from '../../config/yaml.ts';
import { Backlog } from '../../base/backlog.ts';
import { ClusterError } from '../../base/errors.ts';
import type { ConnectionTest } from '../../host/resource-kind.ts';
import { openDocument } from './api/open-document.ts';
import type { CheckerDeps } from './resource-checker.ts';
import { isSelected, sourceOf, type StoredResource } from './stored-resource.ts';

export interface TestDeps extends Pick<CheckerDeps, 'self' | 'clock' | 'findKind' | 'others'> {
  /** The nodes that run resources. A node without a registry does not. */
  readonly servingNodes: () => readonly string[];
  /** Calls `testHere` on another node. */
  readonly requestTest: (node: string, resource: StoredResource) => Promise<readonly ConnectionTest[]>;
}

/** Limit on the documents in one request, and on concurrent tests on one node. Each test may open 32 connections. */
const testsMax = 10;

/**
 * Implements `scalebus bridge test`: checks that the servers named in bridge documents can be reached, without applying
 * the documents. A draft is a document that is validated but not committed.
 */
export class ConnectionTests {
  readonly #deps: TestDeps;
  /** Counts the running tests, and rejects those beyond `testsMax`. */
  readonly #backlog = new Backlog('too many connections are being tested: try again when those are done');

  constructor(deps: TestDeps) {
    this.#deps = deps;
  }

  /**
   * Tests each document on a node that would run it, because only such a node may use its variables and files for the
   * document.
   */
  async test(drafts: readonly StoredResource[]): Promise<readonly ConnectionTest[]> {
    const { self, findKind, requestTest } = this.#deps;
    const tested = drafts.filter(({ id }) => findKind(id)?.test !== undefined);
    if (tested.length === 0 || tested.length > testsMax) {
      throw new ClusterError('invalid-options', `give 1 to ${testsMax} documents of the kind bridge`, { ran: false });
    }
    const assignments = tested.map((draft) => [draft, this.#chooseNode(draft)] as const);
    const all = assignments.map(([draft, node]) =>
      node === self.name ? this.testHere(draft) : requestTest(node, draft),
    );
    return (await Promise.all(all)).flat();
  }

  async testHere(draft: StoredResource): Promise<readonly ConnectionTest[]> {
    const { self, clock, findKind } = this.#deps;
    // Count this test as one unit of a single shared quota, whose key is empty.
    const release = this.#backlog.add('', 1, testsMax);
    try {
      const document = await withYaml(clock, sourceOf(draft), () => openDocument(draft));
      const servers = (await findKind(draft.id)?.test?.(document)) ?? [];
      return servers.map((server) => Object.assign({ id: draft.id, node: self.name }, server));
    } finally {
      release();
    }
  }

  #chooseNode(draft: StoredResource): string {
    const { self, others, servingNodes } = this.#deps;
    const serving = new Set([self.name, ...servingNodes()]);
    const chosen = [self, ...others()].find((node) => serving.has(node.name) && isSelected(draft, node));
    if (chosen !== undefined) return chosen.name;
    throw new ClusterError('not-found', `${draft.id} selects no node that is running resources: check its field nodes`);
  }
}
