/**
 * `scalebus/testing`: tools for tests of programs and of other implementations of the interfaces. Whole nodes on a
 * simulated clock, networks in memory, and a conformance suite for each interface.
 */
export { MemoryNetwork } from '../io/transport/memory-network.js';
export type { NetworkConditions } from '../io/transport/network-conditions.js';
export { type BridgeEndFixture, checkBridgeEnd } from './conformance/bridge-connector.js';
export { checkCodec, checkLaneCodec, type CodecRange } from './conformance/codec.js';
export { checkConnections, type ConnectionsFixture } from './conformance/connections.js';
export { checkDatagrams, type DatagramsFixture } from './conformance/datagrams.js';
export { checkDeviceProtocol, type DeviceProtocolFixture } from './conformance/device-protocol.js';
export type { LinksFixture } from './conformance/link-pair.js';
export { checkLinks } from './conformance/links.js';
export { checkLogs, type LogsFixture } from './conformance/log.js';
export { checkStateStore, type StateStoreFixture } from './conformance/state-store.js';
export { checkMembership, type MembershipFixture } from './conformance/membership.js';
export { checkNetworkComponent, type NetworkComponentFixture } from './conformance/network-component.js';
export { checkPlacement, type PlacementFixture } from './conformance/placement.js';
export { checkRpc } from './conformance/rpc.js';
export type { RpcFixture } from './conformance/rpc-fixture.js';
export { checkRuleNode, type RuleNodeFixture } from './conformance/rule-node.js';
export { checkSessionOwner, type SessionOwnerFixture } from './conformance/session-owner.js';
export { checkSessions } from './conformance/sessions.js';
export { type SimulatedTime, simulatedWaiter, type TestRunner, type Waiter } from './conformance/suite.js';
export { type Explored, exploreFaults, type ExploreOptions } from './explore/explore-faults.js';
export type { FaultKind } from './explore/plan.js';
export type { External, ProgramTest, SimWorld } from './explore/program-test.js';
export { recordEffects, type RecordedCall, type Recorder } from './recorder.js';
export { SinglePlacement } from './single-placement.js';
export { checkRegistry } from './conformance/registry.js';
export { checkLinearizable, type HistoryCall, type SequentialModel } from './linearizability.js';
export type { RegistryFault, RegistryFixture } from './conformance/registry-fixture.js';
export { MemoryRegistry } from './memory-registry.js';
export { SimCluster } from './sim-cluster.js';
export { type SimMachine, SimNetwork } from './sim-network.js';
export { type EdgeFaults, type FaultCounts, quietEdge, SimFaults } from './sim-network-faults.js';
export type { SimOutcome, SimScenario } from './sim-scenario.js';
export { simScenarios } from './sim-scenarios.js';
export { type DiskFaults, SimDisk } from './sim-disk.js';
export { Simulator, type SimulatorOptions } from './simulator.js';
export { SimHost, type SimHostOptions, type StallPhase } from './simulator-host.js';
export { checkResourceKind, type ResourceKindFixture } from './conformance/resource-kind.js';
