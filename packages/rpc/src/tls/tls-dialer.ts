/** Connects to other members with TLS, from the files as they are at the time of the connection. */
import type { ConnectionOptions, SecureContext } from 'node:tls';
import type { Logger } from '@quorate/base';
import { contextOptionsOf } from './context-options.ts';
import { h2ClientContext, h2ConnectOptions } from './h2-client.ts';
import { FromFiles } from './reload-files.ts';
import { checkTlsSettings, type TlsSettings } from './settings.ts';

export class TlsDialer {
  readonly #settings: TlsSettings;
  readonly #contexts: FromFiles<SecureContext>;

  /** Throws TlsError when settings or files cannot work. */
  constructor(settings: TlsSettings, logger: Logger) {
    checkTlsSettings(settings);
    this.#settings = settings;
    const hasOwn = settings.clientCertFile !== '';
    this.#contexts = new FromFiles({
      paths: [
        hasOwn ? settings.clientCertFile : settings.certFile,
        hasOwn ? settings.clientKeyFile : settings.keyFile,
        settings.trustedCaFile,
      ],
      make: (contents) => h2ClientContext(contextOptionsOf(settings, contents)),
      onFailure: (error) => {
        logger.error('changed TLS files are invalid; the previous ones stay in use', { error: error.message });
      },
    });
  }

  /**
   * Whether the other end must prove who it is. Certificates that servers made for themselves prove
   * nothing.
   */
  get verifies(): boolean {
    return !this.#settings.isSelfSigned;
  }

  /** The certificate, key and authorities as they are now. */
  get secureContext(): SecureContext {
    return this.#contexts.current;
  }

  /** For `tls.connect`, to `host`, which the other end's certificate must name. */
  connectOptions(host: string): ConnectionOptions {
    return h2ConnectOptions(host, this);
  }
}
