/** Provides TLS options for connections to peers, using the current certificate files. */
import type { ConnectionOptions, SecureContext } from 'node:tls';
import type { Logger } from '@quorate/base';
import { checkReloadedCas, warnOfMissingCas } from './ca-file.ts';
import { contextOptionsOf } from './context-options.ts';
import { h2ClientContexts, h2ConnectOptions } from './h2-client.ts';
import { FileReloader } from './reload-files.ts';
import { checkTlsSettings, type TlsSettings } from './settings.ts';

export class TlsDialer {
  readonly #settings: TlsSettings;
  readonly #contexts: FileReloader<() => SecureContext>;

  /** Throws TlsError if the settings or files are invalid. */
  constructor(settings: TlsSettings, logger: Logger) {
    checkTlsSettings(settings);
    this.#settings = settings;
    const hasOwn = settings.clientCertFile !== '';
    this.#contexts = new FileReloader({
      paths: [
        hasOwn ? settings.clientCertFile : settings.certFile,
        hasOwn ? settings.clientKeyFile : settings.keyFile,
        settings.trustedCaFile,
      ],
      make: (contents) => h2ClientContexts(contextOptionsOf(settings, contents)),
      checkChange: ([, , ca]) => checkReloadedCas(settings, ca),
      onFailure: (error) => {
        logger.error('changed TLS files are invalid; the previous ones stay in use', { error: error.message });
      },
    });
    warnOfMissingCas(settings, logger);
  }

  /**
   * Whether to verify the peer's certificate. Automatically generated certificates cannot be
   * verified.
   */
  get verifies(): boolean {
    return !this.#settings.isSelfSigned;
  }

  /** The secure context for the current certificate, key and CA files. */
  get secureContext(): SecureContext {
    return this.#contexts.current();
  }

  /** Returns the `tls.connect` options for `host`, which the peer's certificate must match. */
  connectOptions(host: string): ConnectionOptions {
    return h2ConnectOptions(host, this);
  }
}
