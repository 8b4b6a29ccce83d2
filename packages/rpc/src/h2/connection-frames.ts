/** Handles the connection-level frames SETTINGS, PING and GOAWAY, for both servers and clients. */
import type { Clock, IdTable } from '@quorate/base';
import { FloodGuard, settingsFlood } from './connection-limits.ts';
import type { ControlFrames } from './control-writer.ts';
import { ErrorCode, Flag } from './frames.ts';
import { ConnectionError, protocolError } from './h2-errors.ts';
import { PeerSettings, settingBytes } from './peer-settings.ts';
import type { Sender } from './sender.ts';
import type { Stream } from './stream.ts';

/** The connection interface that the frame handler uses. */
export interface ConnectionHost {
  readonly options: { readonly clock: Clock };
  readonly sender: Sender;
  readonly streams: IdTable<Stream>;
  readonly control: ControlFrames;
  /** Called when the peer's first SETTINGS frame has been applied. */
  handshakeDone(): void;
  /** Called for a PING acknowledgment, whose eight-byte payload begins at `start`. */
  pingAcknowledged(payload: Buffer, start: number): void;
}

/** Enforces the rate limit on the peer's pings. May throw ConnectionError. */
export interface PingPolicy {
  onPing(calls: number, callFramesSent: number): void;
}

export class ConnectionFrames {
  /** Whether the peer's initial SETTINGS frame, which must come first, has arrived. */
  hasSettings = false;
  /** The peer's settings. */
  readonly settings: PeerSettings;
  private readonly host: ConnectionHost;
  private readonly settingsFrames: FloodGuard;
  private readonly idleFrames: FloodGuard;
  private readonly pings: PingPolicy;

  /** `other` is the role of the peer. */
  constructor(host: ConnectionHost, idleFrames: FloodGuard, pings: PingPolicy, other: 'client' | 'server') {
    this.host = host;
    this.idleFrames = idleFrames;
    this.pings = pings;
    this.settings = new PeerSettings(host.sender, () => host.streams.all(), other);
    this.settingsFrames = new FloodGuard('settings', settingsFlood, host.options.clock);
  }

  onSettings(flags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    if (streamId !== 0) throw protocolError('SETTINGS on a stream');
    const length = end - start;
    if ((flags & Flag.ack) !== 0) {
      if (!this.hasSettings) throw protocolError('the first frame is a SETTINGS acknowledgment');
      if (length !== 0) throw new ConnectionError(ErrorCode.frameSizeError, 'SETTINGS acknowledgment with a payload');
      this.idleFrames.count();
      return;
    }
    if (length % settingBytes !== 0)
      throw new ConnectionError(ErrorCode.frameSizeError, 'SETTINGS with an invalid length');
    this.settingsFrames.count();
    this.settings.apply(bytes, start, end);
    this.host.control.settingsAck();
    this.settings.resumeStreams();
    if (this.hasSettings) return;
    this.hasSettings = true;
    this.host.handshakeDone();
  }

  onPing(flags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    if (streamId !== 0) throw protocolError('PING on a stream');
    if (end - start !== 8) throw new ConnectionError(ErrorCode.frameSizeError, 'PING with an invalid length');
    if ((flags & Flag.ack) !== 0) {
      this.idleFrames.count();
      this.host.pingAcknowledged(bytes, start);
      return;
    }
    const { control, streams, sender } = this.host;
    control.ping(bytes, start, Flag.ack);
    this.pings.onPing(streams.count, sender.callFramesSent);
  }

  /** Validates a GOAWAY frame. The side that opens streams acts on it. */
  onGoAway(streamId: number, length: number): void {
    if (streamId !== 0) throw protocolError('GOAWAY on a stream');
    if (length < 8) throw new ConnectionError(ErrorCode.frameSizeError, 'GOAWAY too short');
    this.idleFrames.count();
  }
}
