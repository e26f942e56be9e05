package web

import (
	"net/http"
	"sync"
)

// This file says who may use which route of the API over TLS. The role Read may look at everything
// but what a VM has sent or shown, and Operate may do everything (identity.go). guard.go applies
// the table, and mask.go has the masks.

// right is what a route needs.
type right struct {
	role Role
	// mask takes the VM's data out of one line of the response, for a caller who may only read. It
	// is nil if the route has no such data, or if it needs the role operate.
	mask func(line []byte) ([]byte, error)
}

// rights has the role that each route of the API needs, by the route's pattern. What a VM has sent
// or shown needs the role operate, so a route with such data has either that role or a mask. Beside
// these routes there are only the page's files and sessionPath, which need no role.
//
// The host that a client asks applies the table, before it forwards the request. Hosts trust each
// other, so the role does not travel with the request.
var rights = map[string]right{
	// The state of the site, its history and its figures.
	"GET /metrics":               {role: Read},
	"GET /novnc/":                {role: Read},
	"GET /v1/audit":              {role: Read},
	"GET /v1/cluster":            {role: Read},
	"GET /v1/drain":              {role: Read},
	"GET /v1/events":             {role: Read},
	"GET /v1/hosts/{host}/audit": {role: Read},
	"GET /v1/hosts/{host}/pairs/{name}/checkpoints": {role: Read},
	"GET /v1/overview":                   {role: Read},
	"GET /v1/overview/{name}/series":     {role: Read},
	"GET /v1/pairs/{name}/checkpoints":   {role: Read},
	"GET /v1/pairs/{name}/reports/stats": {role: Read},
	"GET /v1/pairs/{name}/series":        {role: Read},
	"GET /v1/pairs/{name}/snapshots":     {role: Read},
	"GET /v1/site":                       {role: Read},
	"GET /v1/timeline":                   {role: Read},

	// Responses that quote the VM's output.
	"GET /v1/hosts/{host}/pairs/{name}/reports": {Read, maskJSON(maskReport)},
	"GET /v1/overview/{name}/details":           {Read, maskJSON(maskDetails)},
	"GET /v1/pairs/{name}":                      {Read, maskJSON(maskVMStatus)},
	"GET /v1/pairs/{name}/reports":              {Read, maskJSON(maskReport)},
	"GET /v1/pairs/{name}/reports/primary":      {Read, maskJSON(maskReport)},
	"GET /v1/status":                            {Read, maskJSON(maskHostStatus)},

	// The VM's console, screen, traffic and disks. An export keeps the clients' requests, and the
	// names in the VM's responses.
	"GET /v1/pairs/{name}/console":                            {role: Operate},
	"GET /v1/pairs/{name}/crashes/{id}/{file}":                {role: Operate},
	"GET /v1/pairs/{name}/reports/export":                     {role: Operate},
	"GET /v1/pairs/{name}/screen":                             {role: Operate},
	"POST /v1/pairs/{name}/backup/{id}/machine":               {role: Operate},
	"POST /v1/pairs/{name}/backup/{id}/read":                  {role: Operate},
	"POST /v1/pairs/{name}/exec":                              {role: Operate},
	"POST /v1/pairs/{name}/record":                            {role: Operate},
	"POST /v1/pairs/{name}/snapshots/{snapshot}/disks/{disk}": {role: Operate},

	// Operations on a VM.
	"DELETE /v1/pairs/{name}/snapshots/{snapshot}":        {role: Operate},
	"POST /v1/hosts/{host}/pairs/{name}/backup":           {role: Operate},
	"POST /v1/pairs/{name}/adopt":                         {role: Operate},
	"POST /v1/pairs/{name}/backup":                        {role: Operate},
	"POST /v1/pairs/{name}/backup/note":                   {role: Operate},
	"POST /v1/pairs/{name}/backup/outcome":                {role: Operate},
	"POST /v1/pairs/{name}/backup/{id}/progress":          {role: Operate},
	"POST /v1/pairs/{name}/checkpoint":                    {role: Operate},
	"POST /v1/pairs/{name}/choose":                        {role: Operate},
	"POST /v1/pairs/{name}/cont":                          {role: Operate},
	"POST /v1/pairs/{name}/delete":                        {role: Operate},
	"POST /v1/pairs/{name}/disks/repair":                  {role: Operate},
	"POST /v1/pairs/{name}/disks/resize":                  {role: Operate},
	"POST /v1/pairs/{name}/disks/verify":                  {role: Operate},
	"POST /v1/pairs/{name}/failover":                      {role: Operate},
	"POST /v1/pairs/{name}/force":                         {role: Operate},
	"POST /v1/pairs/{name}/maintenance":                   {role: Operate},
	"POST /v1/pairs/{name}/migrate":                       {role: Operate},
	"POST /v1/pairs/{name}/pause":                         {role: Operate},
	"POST /v1/pairs/{name}/protect":                       {role: Operate},
	"POST /v1/pairs/{name}/reboot":                        {role: Operate},
	"POST /v1/pairs/{name}/release":                       {role: Operate},
	"POST /v1/pairs/{name}/restart":                       {role: Operate},
	"POST /v1/pairs/{name}/restore":                       {role: Operate},
	"POST /v1/pairs/{name}/restore/check":                 {role: Operate},
	"POST /v1/pairs/{name}/snapshots":                     {role: Operate},
	"POST /v1/pairs/{name}/snapshots/{snapshot}/rollback": {role: Operate},
	"POST /v1/pairs/{name}/start":                         {role: Operate},
	"POST /v1/pairs/{name}/stop":                          {role: Operate},
	"POST /v1/pairs/{name}/switchover":                    {role: Operate},
	"POST /v1/pairs/{name}/wait":                          {role: Operate},

	// Operations on a host or on the site.
	"DELETE /v1/nodes/{name}":      {role: Operate},
	"DELETE /v1/trial":             {role: Operate},
	"POST /v1/drain":               {role: Operate},
	"POST /v1/handover":            {role: Operate},
	"POST /v1/hosts/{host}/drain":  {role: Operate},
	"POST /v1/hosts/{host}/resume": {role: Operate},
	"POST /v1/maintenance":         {role: Operate},
	"POST /v1/notify/test":         {role: Operate},
	"POST /v1/reload":              {role: Operate},
	"POST /v1/site":                {role: Operate},
	"POST /v1/stop":                {role: Operate},
	"POST /v1/trial":               {role: Operate},
	"POST /v1/trial/kill":          {role: Operate},
	"POST /v1/trial/look":          {role: Operate},
	"POST /v1/witness/accept":      {role: Operate},
}

// rightsMux finds a request's row in rights, by the same rules by which the API finds its handler.
var rightsMux = sync.OnceValue(func() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern := range rights {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	return mux
})

// findRight returns what a request needs. A request without a row needs the role operate. So does
// one that upgrades its connection, because no mask applies to another protocol.
func findRight(r *http.Request) right {
	_, pattern := rightsMux().Handler(r)
	if row, ok := rights[pattern]; ok && !upgrades(r) {
		return row
	}
	return right{role: Operate}
}

// ListRights returns the role that each route of the API needs, by the route's pattern.
func ListRights() map[string]Role {
	roles := map[string]Role{}
	for pattern, row := range rights {
		roles[pattern] = row.role
	}
	return roles
}
