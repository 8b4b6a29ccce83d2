/**
 * Per-peer connection metrics. They use etcd's names, so that etcd alerts on round-trip time,
 * failures and connectivity work unchanged. Each series starts at 0 as soon as the peer is known,
 * because rate alerts need a sample before the first failure.
 */
import {
  type Counter,
  exponentialBuckets,
  formatId,
  type Gauge,
  type Histogram,
  type MemberId,
  type Meter,
} from '@quorate/base';

/** The status that a peer reported in its last ping response. */
export interface PeerReport {
  /** Number of log entries that this member had applied and the peer had not. */
  readonly behind: number;
  /** Bytes in use in the peer's store, or 0 if it does not report them. */
  readonly storeInUseBytes: number;
  /** The peer's kvd version. */
  readonly version: string;
}

/** Metric handles for one peer. */
export class PeerHandles {
  /** Bytes sent to the peer, and messages dropped. */
  readonly sentBytes: Counter;
  readonly sendFailures: Counter;
  /** Bytes received from the peer, and messages that were malformed, misaddressed or truncated. */
  readonly receivedBytes: Counter;
  readonly receiveFailures: Counter;
  /** Round-trip time in seconds. */
  readonly roundTrip: Histogram;
  readonly #active: Gauge;
  readonly #disconnected: Counter;
  readonly #meter: Meter;
  readonly #peer: MemberId;
  /** Created on the first report, because an initial 0 would be misleading. */
  #report: { readonly behind: Gauge; readonly storeInUse: Gauge } | undefined;
  #version: { readonly text: string; readonly gauge: Gauge } | undefined;

  constructor(meter: Meter, local: MemberId, peer: MemberId) {
    this.#meter = meter;
    this.#peer = peer;
    const to = { To: formatId(peer) };
    const from = { From: formatId(peer) };
    const pair = { Local: formatId(local), Remote: formatId(peer) };
    const counter = (name: string, help: string, labels: Record<string, string>): Counter =>
      meter.counter({ name, help, labels });
    this.sentBytes = counter('etcd_network_peer_sent_bytes_total', 'Bytes sent to a peer.', to);
    this.sendFailures = counter('etcd_network_peer_sent_failures_total', 'Messages to a peer that were dropped.', to);
    this.receivedBytes = counter('etcd_network_peer_received_bytes_total', 'Bytes received from a peer.', from);
    this.receiveFailures = counter(
      'etcd_network_peer_received_failures_total',
      'Messages and snapshots received from a peer that could not be processed.',
      from,
    );
    this.roundTrip = meter.histogram(
      {
        name: 'etcd_network_peer_round_trip_time_seconds',
        help: 'Round-trip time to a peer, including its event loop delay.',
        labels: to,
      },
      exponentialBuckets(0.0001, 2, 16),
    );
    this.#active = meter.gauge({
      name: 'etcd_network_active_peers',
      help: '1 if the Raft stream to a peer is connected, otherwise 0.',
      labels: pair,
    });
    this.#disconnected = counter(
      'etcd_network_disconnected_peers_total',
      'Connections to a peer that were lost.',
      pair,
    );
  }

  connected(): void {
    this.#active.set(1);
  }

  reported({ behind, storeInUseBytes, version }: PeerReport): void {
    const labels = { To: formatId(this.#peer) };
    const gauge = (name: string, help: string): Gauge => this.#meter.gauge({ name, help, labels });
    this.#report ??= {
      behind: gauge('quorate_peer_behind_entries', 'Log entries that this member has applied and a peer has not.'),
      storeInUse: gauge('quorate_peer_store_in_use_bytes', 'Bytes in use in the store of a peer.'),
    };
    this.#report.behind.set(behind);
    this.#report.storeInUse.set(storeInUseBytes);
    if (this.#version?.text === version) return;
    this.#version?.gauge.set(0);
    const spec = { name: 'quorate_peer_version', help: '1 for the kvd version that a peer runs.' };
    this.#version = { text: version, gauge: this.#meter.gauge({ ...spec, labels: { ...labels, version } }) };
    this.#version.gauge.set(1);
  }

  /** Records the loss of an established connection. */
  disconnected(): void {
    this.#active.set(0);
    this.#disconnected.add();
  }
}

export class PeerMetrics {
  readonly #meter: Meter;
  readonly #local: MemberId;
  readonly #handles = new Map<MemberId, PeerHandles>();
  readonly #known = new Map<MemberId, Gauge>();

  constructor(meter: Meter, local: MemberId) {
    this.#meter = meter;
    this.#local = local;
    this.listed([]);
  }

  /** Returns the handles for `peer`, creating them on first use. */
  of(peer: MemberId): PeerHandles {
    let handles = this.#handles.get(peer);
    if (handles === undefined) {
      handles = new PeerHandles(this.#meter, this.#local, peer);
      this.#handles.set(peer, handles);
    }
    return handles;
  }

  /** Updates the set of known peers. As in etcd, it includes this member. */
  listed(others: readonly MemberId[]): void {
    const listed = new Set([this.#local, ...others]);
    for (const id of listed) if (!this.#known.has(id)) this.#known.set(id, this.#knownGauge(id));
    for (const [id, gauge] of this.#known) gauge.set(listed.has(id) ? 1 : 0);
  }

  #knownGauge(peer: MemberId): Gauge {
    return this.#meter.gauge({
      name: 'etcd_network_known_peers',
      help: '1 for each current member, 0 for a removed member.',
      labels: { Local: formatId(this.#local), Remote: formatId(peer) },
    });
  }
}
