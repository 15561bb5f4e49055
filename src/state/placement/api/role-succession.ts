import type { SharedTable } from '../../../cluster/table/api.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import type { NodeId } from '../../../base/ids.ts';
import { waitFor, waitUntil } from '../../../base/time/waiting.ts';
import { readRoleRow, roleKey, successorKey } from '../placement-rows.ts';

const roundTripMsMax = 1000;
/** Max wait for a successor to join. It may have to load its code first, and nodes of `scalebus/core` never respond. */
const joinMsMax = 5000;

/**
 * Keeps shared data from being lost when the last nodes that hold it shut down. The data is a placement *role* (a set
 * of keys) that the other nodes join when they see it, which takes a moment. A stopping node therefore publishes a
 * request in the shared table, and waits for a *successor*: a node in the role that has made no such request.
 */
export class RoleSuccession {
  readonly #table: SharedTable;
  readonly #roleKey: string;
  readonly #requestKey: string;

  /**
   * `table` is the placement table, in which each node announces key-value rows to its peers, such as one for each role
   * that it has joined.
   */
  constructor(table: SharedTable, role: string) {
    this.#table = table;
    this.#roleKey = roleKey(role);
    this.#requestKey = successorKey(role);
  }

  /**
   * Requests a successor; call it before this node leaves the role. Resolves when a node that stays has joined, or when
   * none will.
   */
  async requestSuccessor(clock: Clock, ownsRecords: boolean): Promise<void> {
    const table = this.#table;
    // Even a node without records needs a successor if the role has another node, which may be handing its records to
    // this one.
    if (!ownsRecords && !table.nodes().some((node) => table.rowsOf(node).has(this.#roleKey))) return;
    table.set(this.#requestKey, emptyBytes);
    // Wait until all peers have received the request. Two nodes that stop concurrently then see each other's request,
    // and neither takes the other for its successor.
    await waitFor(clock, roundTripMsMax, (done) => table.whenHeld(table.revision, done));
    const isDecided = (): boolean =>
      table.nodes().some((node) => this.#isStayingMember(node)) ||
      table.nodes().every((node) => this.#requestsSuccessor(node));
    await waitUntil(clock, joinMsMax, isDecided, (check) => table.listen(check));
  }

  #requestsSuccessor(node: NodeId): boolean {
    return this.#table.rowsOf(node).has(this.#requestKey);
  }

  #isStayingMember(node: NodeId): boolean {
    const value = this.#table.rowsOf(node).get(this.#roleKey);
    return value !== undefined && readRoleRow(value)?.phase !== 'leaving' && !this.#requestsSuccessor(node);
  }
}
