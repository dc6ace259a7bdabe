/* The page that browsers get at /: page.html, which page.cmake turns into these. */
#ifndef DW_SERVER_PAGE_H
#define DW_SERVER_PAGE_H

extern const char page_html[];   /* ends in NUL */
extern const char page_policy[]; /* its Content-Security-Policy */

#endif
