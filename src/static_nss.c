// Linked only into the static binary, by build.rs.
//
// A static glibc loads the modules that /etc/nsswitch.conf names from the host, and with them the
// host's glibc. If that is another version, the process dies at its first lookup. This restricts
// lookups to the modules that are built in, before main starts a thread. It is C because the
// workspace forbids unsafe Rust.

#include <nss.h>

__attribute__((constructor)) static void use_built_in_modules(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("services", "files");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
}
