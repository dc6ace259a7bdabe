/* Authenticates and authorizes HTTP requests. A request needs a user with the `monitor` permission, identified by
 * Basic authentication (RFC 7617) or otherwise by the connection's client certificate. Each request is checked
 * separately. */
#ifndef DW_HTTP_HTTP_AUTH_H
#define DW_HTTP_HTTP_AUTH_H

#include "replication/server/users/users.h"
#include "replication/tls/cert_name.h"
#include "replication/util/address.h"
#include "replication/util/audit.h"

/* The authentication state of one connection. */
struct http_caller {
  struct users *users;
  struct audit *audit;
  char peer[ADDRESS_SOCKET_BYTES];
  struct cert_name certificate;
  void (*ready)(void *arg); /* the callback that is passed to users_check_password */
  void *arg;
  /* Private to http_auth.c. Initialize these fields to zero. */
  struct proof *proof;
  char claimed[USER_NAME_BYTES];
  uint32_t recorded; /* id of the user whose login has already been audited */
};

enum http_verdict { HTTP_ALLOWED, HTTP_UNKNOWN, HTTP_FORBIDDEN, HTTP_UNAVAILABLE, HTTP_PENDING };

/* Checks one request. `authorization` is the value of that header, or NULL. On refusal, *why is set to a static
 * message. HTTP_PENDING means that the password is being verified; call again after `ready` has been called. Logins
 * and refusals are written to the audit log. */
enum http_verdict http_login(struct http_caller *, const char *authorization, const char *url, const char **why);
void http_login_cancel(struct http_caller *); /* cancels a pending check; `ready` will not be called */

#define HTTP_BASIC_BYTES (USER_NAME_BYTES + USER_PASSWORD_MAX)
/* Parses a Basic authorization header. Returns true only if it consists of "Basic" (in any case), spaces, and the
 * base64 encoding of name:password, and the decoded text fits in `bytes`. The name and password in the result point
 * into `bytes`. */
bool http_basic_parse(const char *authorization, uint8_t bytes[HTTP_BASIC_BYTES], struct credentials *);

#endif
