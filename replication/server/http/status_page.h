/* The status page that browsers get at /. status_page.cmake generates these constants from status_page.html. */
#ifndef DW_HTTP_STATUS_PAGE_H
#define DW_HTTP_STATUS_PAGE_H

extern const char page_html[];   /* NUL-terminated */
extern const char page_policy[]; /* its Content-Security-Policy */

#endif
