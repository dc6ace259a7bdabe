# page.html becomes the two strings of status_page.h in dw_programs. Included, this file says when; run as a script, it does it.
if(NOT CMAKE_SCRIPT_MODE_FILE)
  set(page_c ${CMAKE_CURRENT_BINARY_DIR}/page_html.c)
  add_custom_command(OUTPUT ${page_c} COMMAND ${CMAKE_COMMAND} -DOUT=${page_c} -P ${CMAKE_CURRENT_LIST_FILE}
    DEPENDS ${CMAKE_CURRENT_LIST_DIR}/status_page.html ${CMAKE_CURRENT_LIST_FILE} VERBATIM)
  target_sources(dw_programs PRIVATE ${page_c})
  return()
endif()

file(READ ${CMAKE_CURRENT_LIST_DIR}/status_page.html html)

# Sets the variable TAG to how a policy names the page's one element of that kind: the SHA-256 of its text, in base64.
function(hash_of tag)
  if(NOT html MATCHES "<${tag}>(.*)</${tag}>")
    message(FATAL_ERROR "page.html has no <${tag}>")
  endif()
  string(SHA256 hex "${CMAKE_MATCH_1}")
  set(digits ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/)
  foreach(bit RANGE 0 252 6) # each digit is the first or the last six bits of two hex digits
    math(EXPR at "${bit} / 4")
    string(SUBSTRING ${hex}0 ${at} 2 byte)
    math(EXPR six "(0x${byte} >> (2 - ${bit} % 4)) & 63")
    string(SUBSTRING ${digits} ${six} 1 digit)
    string(APPEND base64 ${digit})
  endforeach()
  set(${tag} "'sha256-${base64}='" PARENT_SCOPE)
endfunction()
hash_of(script)
hash_of(style)

string(HEX "${html}" bytes)
string(REGEX REPLACE "(..)" "\\\\x\\1" bytes "${bytes}")
string(REPLACE "\\x0a" "\\n\"\n\"" bytes "${bytes}")
file(WRITE ${OUT} "#include \"replication/server/http/status_page.h\"
const char page_policy[] = \"default-src 'none'; script-src ${script}; style-src ${style}; connect-src 'self'; img-src data:; \"
  \"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'\";
const char page_html[] = \"${bytes}\";
")
