/* Without locks, two TLS handshakes or token checks at a time corrupt the heap. */
#include <openssl/opensslconf.h>

#ifndef OPENSSL_THREADS
#error "OpenSSL was configured without threads, which -static implies: build with scripts/build"
#endif
