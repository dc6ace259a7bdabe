/* cJSON, loaded on first use (wal/base/process/dynlib.h). Include this header in place of cJSON's. A program that does
 * not link cJSON must get DW_OK from json_library_load before it calls any of the functions; opening a coordinator
 * does. */
#ifndef DW_FAILOVER_JSON_LIBRARY_H
#define DW_FAILOVER_JSON_LIBRARY_H

#include <cjson/cJSON.h>

#include "wal/base/process/dynlib.h"

// clang-format off
#define JSON_FUNCTIONS(F) \
  F(cJSON_AddArrayToObject) F(cJSON_AddBoolToObject) F(cJSON_AddItemToArray) F(cJSON_AddNullToObject) \
  F(cJSON_AddObjectToObject) F(cJSON_AddStringToObject) F(cJSON_AddTrueToObject) F(cJSON_CreateNumber) \
  F(cJSON_CreateObject) F(cJSON_CreateString) F(cJSON_Delete) F(cJSON_GetArraySize) \
  F(cJSON_GetObjectItemCaseSensitive) F(cJSON_GetStringValue) F(cJSON_HasObjectItem) F(cJSON_IsArray) \
  F(cJSON_IsBool) F(cJSON_IsNull) F(cJSON_IsNumber) F(cJSON_IsObject) F(cJSON_IsString) F(cJSON_IsTrue) \
  F(cJSON_Parse) F(cJSON_ParseWithLength) F(cJSON_PrintUnformatted) F(cJSON_free)
// clang-format on
struct json_functions {
  JSON_FUNCTIONS(DYNLIB_POINTER)
};

int json_library_load(void); /* as dynlib_load */
const struct json_functions *json_library(void);

#ifndef JSON_LIBRARY_REAL_NAMES
#define cJSON_AddArrayToObject json_library()->cJSON_AddArrayToObject
#define cJSON_AddBoolToObject json_library()->cJSON_AddBoolToObject
#define cJSON_AddItemToArray json_library()->cJSON_AddItemToArray
#define cJSON_AddNullToObject json_library()->cJSON_AddNullToObject
#define cJSON_AddObjectToObject json_library()->cJSON_AddObjectToObject
#define cJSON_AddStringToObject json_library()->cJSON_AddStringToObject
#define cJSON_AddTrueToObject json_library()->cJSON_AddTrueToObject
#define cJSON_CreateNumber json_library()->cJSON_CreateNumber
#define cJSON_CreateObject json_library()->cJSON_CreateObject
#define cJSON_CreateString json_library()->cJSON_CreateString
#define cJSON_Delete json_library()->cJSON_Delete
#define cJSON_GetArraySize json_library()->cJSON_GetArraySize
#define cJSON_GetObjectItemCaseSensitive json_library()->cJSON_GetObjectItemCaseSensitive
#define cJSON_GetStringValue json_library()->cJSON_GetStringValue
#define cJSON_HasObjectItem json_library()->cJSON_HasObjectItem
#define cJSON_IsArray json_library()->cJSON_IsArray
#define cJSON_IsBool json_library()->cJSON_IsBool
#define cJSON_IsNull json_library()->cJSON_IsNull
#define cJSON_IsNumber json_library()->cJSON_IsNumber
#define cJSON_IsObject json_library()->cJSON_IsObject
#define cJSON_IsString json_library()->cJSON_IsString
#define cJSON_IsTrue json_library()->cJSON_IsTrue
#define cJSON_Parse json_library()->cJSON_Parse
#define cJSON_ParseWithLength json_library()->cJSON_ParseWithLength
#define cJSON_PrintUnformatted json_library()->cJSON_PrintUnformatted
#define cJSON_free json_library()->cJSON_free
#endif

#endif
