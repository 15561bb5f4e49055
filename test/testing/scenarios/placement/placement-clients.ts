import { after } from '../../../../src/base/clock.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { findRandom } from '../../../../src/base/random.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { bytesToList, type PlacedCluster, type PlacedNode, roleName } from './placed-cluster.ts';

/**
 * The workload of the `placement` simulation scenario: clients on all nodes that read, change and delete records
 * through `placement.call`, which routes each call to the node that owns its key. A record is a list of numbers, and a
 * change appends a unique one. The responses are reported to the `PlacementChecker`.
 */
export class PlacementClients {
  readonly #cluster: PlacedCluster;
  /** Keys with exactly one confirmed change. The only further operation on them is a deletion. */
  readonly #deletable: string[] = [];
  #lastNumber = 0;
  #isStopped = false;

  constructor(cluster: PlacedCluster) {
    this.#cluster = cluster;
  }

  /** Makes calls at random intervals until `readAll` is called. */
  work(): void {
    if (this.#isStopped) return;
    const { random, sim } = this.#cluster;
    this.call(1);
    sim.simulator.setTimer(after(sim.simulator.now(), random.below(600)), () => this.work());
  }

  /** Starts calls on random nodes. A paused node makes its calls when it resumes. */
  call(count: number): void {
    const { random, sim, nodes, names } = this.#cluster;
    for (let index = 0; index < count; index += 1) {
      const name = findRandom(random, names) ?? '';
      const node = nodes.get(name);
      if (node === undefined) return;
      const { clock } = sim.network.machine(name);
      clock.setTimer(clock.now(), () => {
        if (!node.isStopping && !this.#isStopped) void this.#makeRandomCall(node);
      });
    }
  }

  /** Stops the load, and reads every key that the checker knows. These reads must not fail. */
  async readAll(): Promise<void> {
    const cluster = this.#cluster;
    const [node] = cluster.nodes.values();
    this.#isStopped = true;
    cluster.expectsSuccess = true;
    if (node === undefined) return;
    await cluster.sim.settle(
      Promise.all(cluster.checker.keys.map((key) => this.#callAndCheck(node, key, 'read', true))),
    );
  }

  async #makeRandomCall(node: PlacedNode): Promise<void> {
    const { random, checker } = this.#cluster;
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    const choice = random.below(10);
    if (choice < 7) {
      await this.#callAndCheck(node, `key ${random.below(6)}`, choice < 3 ? 'read' : number, random.below(2) === 0);
    } else if (this.#deletable.length < 4) {
      if (await this.#callAndCheck(node, `once ${number}`, number, false)) this.#deletable.push(`once ${number}`);
    } else {
      const key = this.#deletable.shift() ?? '';
      const confirmDeletion = checker.beginDeletion(key);
      if ((await this.#send(node, key, 'delete', false))?.length === 1) confirmDeletion();
    }
  }

  /**
   * Makes a call, and checks its response. With `repeat`, placement may retry a call whose outcome is unknown. Returns
   * false if the call failed.
   */
  async #callAndCheck(node: PlacedNode, key: string, operation: 'read' | number, repeat: boolean): Promise<boolean> {
    const check = this.#cluster.checker.begin(key);
    const numbers = await this.#send(node, key, operation, repeat);
    if (numbers !== undefined) check(numbers);
    return numbers !== undefined;
  }

  async #send(
    node: PlacedNode,
    key: string,
    operation: string | number,
    repeat: boolean,
  ): Promise<readonly number[] | undefined> {
    const cluster = this.#cluster;
    const expectedSuccess = cluster.expectsSuccess;
    try {
      const response = await node.placement.call({ role: roleName, key, body: textToBytes(String(operation)), repeat });
      cluster.count('answered');
      return bytesToList(response);
    } catch (cause) {
      const error = ClusterError.from(cause, 'internal');
      cluster.count(error.code);
      if (error.ran === false && typeof operation === 'number') cluster.checker.refused(operation);
      // A failure is a violation only if success was expected throughout the call.
      if (expectedSuccess && cluster.expectsSuccess) cluster.checker.fail(`a call for ${key} failed: ${error.message}`);
      return undefined;
    }
  }
}
