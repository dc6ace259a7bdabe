/* Who asks for a page, and whether he may: a user with the right `monitor`, known by the password in the request (Basic, RFC 7617) or
 * else by the connection's certificate. Each request is judged by itself. */
#ifndef DW_HTTP_LOGIN_H
#define DW_HTTP_LOGIN_H

#include "replication/server/users/users.h"
#include "replication/tls/cert_name.h"
#include "replication/util/address.h"
#include "replication/util/audit.h"

/* A connection's. */
struct http_caller {
  struct users *users;
  struct audit *audit;
  char peer[ADDRESS_SOCKET_BYTES];
  struct cert_name certificate;
  void (*ready)(void *arg); /* as users_prove has it */
  void *arg;
  /* http_auth.c's own; zero at first */
  struct proof *proof;
  char claimed[USER_NAME_BYTES];
  uint32_t recorded; /* the user whose log-in is on record */
};

enum http_verdict { HTTP_ALLOWED, HTTP_UNKNOWN, HTTP_FORBIDDEN, HTTP_UNAVAILABLE, HTTP_PENDING };

/* authorization: the header's value, or NULL. *why: a sentence for a refusal, static. HTTP_PENDING: the password is being proved;
 * ask again when `ready` has been called. Refusals and log-ins go on record. */
enum http_verdict http_login(struct http_caller *, const char *authorization, const char *url, const char **why);
void http_login_give_up(struct http_caller *); /* `ready` is not called any more */

#define HTTP_BASIC_BYTES (USER_NAME_BYTES + USER_PASSWORD_MAX)
/* Valid if and only if it is "Basic", in any case, blanks, and in base64 a name, a colon and a password that fit into `bytes`, which
 * name and password then point into. */
bool http_basic_parse(const char *authorization, uint8_t bytes[HTTP_BASIC_BYTES], struct credentials *);

#endif
