/* Part of the static program: glibc looks up names only in the files of /etc and in DNS, whatever nsswitch.conf lists.
 * Other sources are shared libraries, and these need the glibc of their own system. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
}
